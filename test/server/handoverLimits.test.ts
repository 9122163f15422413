import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { CacheNode } from "effect-ghostdb"
import { Absences } from "../../src/server/node/Absences.js"
import { stampedAt } from "../../src/server/node/Handover.js"

const put = (Key: string, Value: unknown, Absent?: string) => JSON.stringify({ Gobj: { Key, Value, TTL: -1 }, Absent })

describe("what a node does for absent ones takes bounded memory", () => {
  for (const isLent of [false, true]) {
    it(`however many they are${isLent ? ", and if nobody tells them" : ""}`, () => {
      const absences = new Absences()
      const key = "k".repeat(500_000)
      const owners = Array.from({ length: 50 }, (_, i) => `node-${i}:7991`)
      for (const owner of owners) {
        absences.wrote(`${owner} 0`, key, key)
        if (isLent) absences.returned(owner, 0)
      }
      const takeovers = owners.map((owner) => absences.returned(owner, 60_000))
      expect(takeovers.filter((one) => one?.written.has(key)).length).toBeLessThan(10)
      expect(takeovers.every((one) => one?.isIncomplete || one?.written.has(key))).toBe(true)
      expect(takeovers.at(-1)?.isIncomplete).toBe(false)
    })
  }

  it("a long value is not read as a stamp", () => {
    expect(stampedAt("\u0001tag:a", '{"at":1}')).toBe(1)
    expect(stampedAt("\u0001tag:a", JSON.stringify({ at: 1, more: Array(10_000).fill({}) }))).toBeUndefined()
  })

  it.effect("more stamps than a request can carry count as a write of everything", () =>
    Effect.gen(function* () {
      const node = yield* CacheNode.make()
      const stamp = { at: 1, id: "s".repeat(900) }
      for (let i = 0; i < 3000; i++) yield* node.handle("put", put(`\u0001tag:${i}`, stamp, "a:1 0"))
      const { Moved, Written } = JSON.parse((yield* node.handle("handover", '{"Returned":"a:1"}')).body)
      expect([Written === null, Moved.length]).toEqual([true, 0])
    })
  )

  it.effect("and so does a handover with too many parts to make objects of", () =>
    Effect.gen(function* () {
      const node = yield* CacheNode.make()
      yield* node.handle("put", put("kept", 1))
      yield* node.handle("handover", JSON.stringify({ Written: Array(100_000).fill("other") }))
      expect(yield* node.size).toBe(1)
      yield* node.handle("handover", JSON.stringify({ Written: Array(200_000).fill({}) }))
      expect(yield* node.size).toBe(0)
    })
  )
})
