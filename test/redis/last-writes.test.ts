/** The keys that a server may have lost the last writes of. */
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import type { CallEnvironment } from "../../src/redis/commands/Call.js"
import type { OnReply } from "../../src/redis/connection/Sender.js"
import { contentOf, LastWrites, nothing } from "../../src/redis/consistency/LastWrites.js"
import * as Recheck from "../../src/redis/consistency/Recheck.js"
import * as Deadlines from "../../src/runtime/Deadlines.js"

const doubted = (lastWrites: LastWrites) =>
  new Map(lastWrites.some(Number.MAX_SAFE_INTEGER).map((key) => [key, lastWrites.expected(key)]))

it("knows what each key that was written should hold, whatever its letters and length", () => {
  const keys = ["", "a", "é", "日本", "😀", "line\nline", "\u0000", "x".repeat(100_000)]
  const many = Array.from({ length: 130_000 }, (_, i) => `k${i}`)
  const lastWrites = new LastWrites()
  for (const key of [...keys, ...many]) lastWrites.add(key, contentOf("old"), 1)
  const content = new Map([...keys, ...many].map((key, i) => [key, i % 3 === 0 ? nothing : contentOf(`${i}`)]))
  for (const [key, one] of content) lastWrites.add(key, one, 1)
  expect(lastWrites.expected("a")).toBeUndefined()
  lastWrites.doubt(() => false)
  const found = doubted(lastWrites)
  expect(found.size).toBe(content.size)
  expect([...content].filter(([key, one]) => found.get(key) !== one)).toEqual([])
  expect(lastWrites.expected("other")).toBeUndefined()
})

it("tells texts apart, as strings or bytes", () => {
  const texts = ["", "1", "2", "é", "x".repeat(99), "x".repeat(100), "é".repeat(60), `${"x".repeat(50_000)}1`]
  expect(new Set(texts.map(contentOf)).size).toBe(texts.length)
  expect(texts.map((text) => contentOf(Buffer.from(text)))).toEqual(texts.map(contentOf))
  expect(texts.map(contentOf)).not.toContain(nothing)
})

it("forgets a write after 20 seconds, or up to 5 later", () => {
  const lastWrites = new LastWrites()
  for (const second of [0, 4, 5, 10, 25, 26]) lastWrites.add(`${second}`, 1, 1000 * second)
  lastWrites.doubt(() => false)
  expect([...doubted(lastWrites).keys()]).toEqual(["5", "10", "25", "26"])
})

it("remembers what it has found out: a server may lose that, too", () => {
  const lastWrites = new LastWrites()
  lastWrites.add("a", 1, 1)
  lastWrites.add("b", 2, 1)
  lastWrites.doubt(() => false)
  lastWrites.settle("a", nothing, 2)
  expect(doubted(lastWrites)).toEqual(new Map([["b", 2]]))
  lastWrites.add("b", 3, 3)
  lastWrites.doubt(() => false)
  expect(doubted(lastWrites)).toEqual(
    new Map([
      ["b", 3],
      ["a", nothing]
    ])
  )
})

it("spares a key only if each doubt does that has come since all keys were settled", () => {
  const lastWrites = new LastWrites()
  const keys = ["a", "b", "c"]
  const spared = () => keys.filter((key) => lastWrites.isSpared(key))
  for (const key of keys) lastWrites.add(key, 1, 0)
  lastWrites.doubt((key) => key !== "a")
  lastWrites.doubt((key) => key !== "b")
  expect(spared()).toEqual(["c"])
  for (const key of keys) lastWrites.settle(key, 1, 0)
  for (let i = 0; i < 8; i++) lastWrites.doubt(() => true)
  expect(spared()).toEqual(keys)
  for (let i = 0; i < 100; i++) lastWrites.doubt(() => i < 99)
  expect(spared()).toEqual([])
})

it.scoped("compares what is doubtful some hundred keys at a time, and once", () =>
  Effect.gen(function* () {
    const lastWrites = new LastWrites()
    const count = 5000
    for (let i = 0; i < count; i++) lastWrites.add(`k${i}`, contentOf("new"), 0)
    const open: Array<OnReply> = []
    let [gets, removed, most] = [0, 0, 0]
    const deadlines = yield* Deadlines.make(false)
    const connection = {
      get: (_: string, onReply: OnReply) => {
        gets++
        open.push(onReply)
      },
      send: (_: string, __: ReadonlyArray<string>, onReply: OnReply) => {
        removed++
        onReply(undefined, 1)
      },
      lost: () => undefined
    }
    const settings = { deadline: 60_000, attemptTimeout: 60_000 }
    const clock = yield* Effect.clock
    const env = { connection, lastWrites, settings, clock, deadlines }
    // Nothing else is used here.
    const recheck = Recheck.make(env as unknown as CallEnvironment)
    lastWrites.doubt(() => false)
    recheck()
    recheck()
    while (open.length > 0) {
      most = Math.max(most, open.length)
      for (const [i, onReply] of open.splice(0).entries()) onReply(undefined, i % 2 === 0 ? "new" : "old")
      yield* Effect.promise(() => new Promise(setImmediate))
    }
    expect({ gets, removed, left: lastWrites.some(1) }).toEqual({ gets: count, removed: count / 2, left: [] })
    expect(most).toBeLessThan(500)
  })
)
