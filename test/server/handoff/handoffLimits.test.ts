import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { CacheNode } from "effect-ghostdb"
import { HintStore } from "../../../src/server/handoff/HintStore.ts"
import { madeAt } from "../../../src/server/node/StoredTagVersions.ts"
import * as TestClock from "../../support/TestClock.ts"
import { handoverBy } from "../handover.ts"

const put = (Key: string, Value: unknown) => JSON.stringify({ Gobj: { Key, Value, TTL: -1 } })

describe("the hints of a fallback node take bounded memory", () => {
  for (const isLeased of [false, true]) {
    it(`however many they are${isLeased ? ", and if nobody confirms them" : ""}`, () => {
      const hints = new HintStore()
      const key = "k".repeat(1_000_000)
      const owners = Array.from({ length: 50 }, (_, i) => `node-${i}:7991`)
      for (const owner of owners) {
        hints.add(owner, key, 0, 0)
        if (isLeased) hints.lease(owner, 0)
      }
      const leases = owners.map((owner) => hints.lease(owner, 60_000))
      const lists = leases.map((one) => one!.keys)
      expect(lists.reduce((sum, { size }) => sum + size, 0)).toBeLessThan(8_000_000)
      expect(lists.every(({ filter, listed }) => listed === null || listed.has(key) || filter?.mayHave(key))).toBe(true)
      expect(lists.at(-1)?.listed).not.toBeNull()
    })
  }

  it("and lists of keys are turned into filters before any owner's hints are dropped", () => {
    const hints = new HintStore()
    const owners = Object.entries({ a: 4500, b: 3000, c: 3000 })
    for (const [owner, count] of owners) {
      for (let i = 0; i < count; i++) hints.add(owner, `${i}${"k".repeat(1000)}`, 0, 0)
    }
    expect(owners.filter(([owner]) => hints.lease(owner, 0)?.keys.listed === null)).toEqual([])
  })

  it.effect(
    "a node that waits for another one gives its hidden entries up when it has lacked room for ten minutes",
    () =>
      Effect.gen(function* () {
        const node = yield* CacheNode.make()
        const long = (at: number) => `${at}${"k".repeat(500_000)}`
        const isServed = (Key: string) =>
          Effect.map(node.handle("get", JSON.stringify({ Gobj: { Key } })), ({ body }) => !body.includes("CACHE_MISS"))
        yield* node.handle("put", put("hidden", 1))
        yield* TestClock.adjust("1 second")
        yield* handoverBy((message) =>
          Effect.map(node.handle("handover", JSON.stringify(message)), ({ body }) => body)
        )({ Known: 0, Away: 500, Kept: {}, Unreached: { other: 0 } })
        for (let at = 0; at < 10; at++) yield* node.handle("put", put(long(at), 1))
        expect([yield* isServed(long(0)), yield* isServed(long(9)), yield* node.size]).toEqual([false, true, 11])
        yield* TestClock.adjust("11 minutes")
        yield* node.handle("put", put("last", 1))
        expect([yield* isServed("hidden"), yield* isServed(long(9)), yield* node.size]).toEqual([false, true, 9])
      })
  )

  it.effect(
    "a tag version that such a node hides again gets another epoch, so that no entry of 0.2.0 is valid again",
    () =>
      Effect.gen(function* () {
        const [node, Key] = [yield* CacheNode.make(), "\u0001tag:a"]
        const get = node.handle("get", JSON.stringify({ Gobj: { Key }, Fence: "" }))
        // The first read may be answered with the request to try the awaited node.
        const epoch = Effect.map(Effect.andThen(get, get), ({ body }) => JSON.parse(body).Fence.split("-")[3])
        yield* TestClock.adjust("1 second")
        yield* handoverBy((message) =>
          Effect.map(node.handle("handover", JSON.stringify(message)), ({ body }) => body)
        )({ Known: 0, Away: 500, Kept: {}, Unreached: { other: 0 } })
        const before = yield* epoch
        yield* node.handle("put", put(Key, { at: 1, id: "a" }))
        for (let at = 0; at < 10; at++) yield* node.handle("put", put(`${at}${"k".repeat(500_000)}`, 1))
        expect(yield* epoch).not.toBe(before)
      })
  )

  it("a long value is not read as a tag version", () => {
    expect(madeAt("\u0001tag:a", '{"at":1}')).toBe(1)
    expect(madeAt("\u0001tag:a", JSON.stringify({ at: 1, more: Array(10_000).fill({}) }))).toBeUndefined()
  })

  it.effect("a message with too many values to parse is refused as too large", () =>
    Effect.gen(function* () {
      const node = yield* CacheNode.make()
      yield* node.handle("put", put("kept", 1))
      yield* node.handle("handover", JSON.stringify({ Written: Array(100_000).fill("other") }))
      expect(yield* node.size).toBe(1)
      const { status } = yield* node.handle("handover", JSON.stringify({ Written: Array(200_000).fill({}) }))
      expect([status, yield* node.size]).toEqual([413, 1])
    })
  )
})
