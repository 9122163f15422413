import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { CacheNode, type Dialect, RaftGroup } from "effect-ghostdb"
import * as FastCheck from "fast-check"
import { Fences } from "../../../src/server/node/Fences.ts"
import { WriteHistory } from "../../../src/server/node/WriteHistory.ts"
import { OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.ts"
import { prop } from "../../support/prop.ts"
import * as TestClock from "../../support/TestClock.ts"

describe("fences", () => {
  it("hold until their key is written", () => {
    const fences = new Fences(1000)
    const before = fences.next()
    expect(fences.holds("a", before)).toBe(true)
    fences.written("a")
    expect(fences.holds("a", before)).toBe(false)
    expect(fences.holds("a", fences.next())).toBe(true)
  })

  it("do not hold after a flush or a restart, whatever was written", () => {
    const fences = new Fences(1000)
    const before = fences.next()
    fences.flushed()
    expect(fences.holds("a", before)).toBe(false)
    const flushed = fences.next()
    fences.restarted(2000)
    expect(fences.holds("a", flushed)).toBe(false)
    expect(fences.holds("a", fences.next())).toBe(true)
    expect(fences.tagLosses.saved.since).toBe(2000)
  })

  it("hold on no other node, and not if a client made them up", () => {
    const [one, other] = [new Fences(1000), new Fences(1000)]
    expect(other.holds("a", one.next())).toBe(false)
    for (const text of ["", "-", "1000", "1000--0", `${one.next()}x`]) expect(one.holds("a", text)).toBe(false)
  })

  it("keep the epoch of a missing tag version that is read, until that version itself is lost", () => {
    const fences = new Fences(0)
    const hot = Array.from({ length: 300 }, (_, i) => `hot:${i}`)
    const names = () => hot.map((key) => fences.tagLosses.epochs.of(key))
    const before = names()
    for (let i = 0; i < 30_000; i++) fences.tagLosses.lost(`other:${i}`, 0)
    // One in 500 runs has two keys with the same hash.
    expect(names().filter((name, at) => name !== before[at]).length).toBeLessThan(3)
    for (const key of hot) fences.tagLosses.lost(key, 0)
    expect(names().filter((name, at) => name === before[at])).toEqual([])
  })

  prop("are the same for all ways to write a key", { key: FastCheck.string({ unit: "binary" }) }, ({ key }) => {
    const fences = new Fences(0)
    const before = fences.next()
    fences.written(key)
    expect(fences.holds(key, before)).toBe(false)
  })
})

describe("the history of writes", () => {
  /** Well-mixed hashes, all different. */
  const hashOf = (key: number) => {
    const mixed = Math.imul(key ^ (key >>> 16), 0x85ebca6b)
    return Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35) ^ (key >>> 31)
  }
  const written = (history: WriteHistory, from: number, since: number) =>
    Array.from({ length: 10_000 }, (_, i) => from + i).filter((key) => history.isWritten(hashOf(key), since)).length

  it("has under 1 % false positives and no false negatives after a minute at 20,000 writes a second", () => {
    const history = new WriteHistory()
    const minute = 60 * 20_000
    for (let round = 0; round < 3; round++) {
      const since = history.count
      for (let i = 0; i < minute; i++) history.add(hashOf(since + i))
      expect(written(history, -10_000, since)).toBeLessThan(100)
      expect(written(history, since, since)).toBe(10_000)
    }
    // These have left the ring.
    expect(written(history, 0, 0)).toBe(10_000)
  })

  const hash = FastCheck.tuple(FastCheck.nat(3), FastCheck.nat(1)).map(([high, low]) => (high << 16) | low)
  prop("is exact for keys that share a bucket", { hashes: FastCheck.array(hash), asked: hash }, ({ asked, hashes }) => {
    const history = new WriteHistory()
    for (const one of hashes) history.add(one)
    for (let since = 0; since <= hashes.length; since++) {
      expect(history.isWritten(asked, since)).toBe(hashes.includes(asked, since))
    }
  })
})

const bodyOf = (dialect: Dialect, key: string, value: unknown, fence?: string) => {
  const [Value, TTL] = [dialect === "v1" ? JSON.stringify(value) : value, dialect === "raft" ? "-1" : -1]
  const pair = { Key: key, Value, TTL }
  return JSON.stringify({ ...(dialect === "v1" ? pair : { Gobj: pair }), Fence: fence })
}

const fenceOf = ({ body }: CacheNode.NodeReply): string => JSON.parse(body).Fence

for (const dialect of ["v1", "v2", "raft"] as const) {
  describe(`a ${dialect} node`, () => {
    const made = Effect.map(CacheNode.make({ dialect }), (node) => ({
      node,
      get: (fence?: string) => node.handle("get", bodyOf(dialect, "a", "x", fence)),
      put: (value: unknown, fence?: string) => node.handle("put", bodyOf(dialect, "a", value, fence)),
      values: Effect.map(node.entries, (entries) => entries.map(({ value }) => JSON.parse(value)))
    }))

    it.effect("hands out fences at a miss and at a ping, to those who ask", () =>
      Effect.gen(function* () {
        const { get, node } = yield* made
        expect((yield* get()).body).not.toContain("Fence")
        expect((yield* node.handle("ping", "{}")).body).not.toContain("Fence")
        // As release 0.1.0 asks.
        expect((yield* node.handle("ping", '{"Replaces":null}')).body).not.toContain("Fence")
        expect(fenceOf(yield* get(""))).toMatch(/^\d+-\w+-0$/)
        expect(fenceOf(yield* node.handle("ping", '{"Replaces":null,"Fence":""}'))).toMatch(/^\d+-\w+-0$/)
      })
    )

    const writes: ReadonlyArray<readonly [command: string, body: string]> = [
      ["put", bodyOf(dialect, "a", "new")],
      ["add", bodyOf(dialect, "a", "new")],
      ["delete", bodyOf(dialect, "a", "new")],
      ["flush", "{}"]
    ]
    for (const [command, body] of writes) {
      it.effect(`refuses what was loaded before a ${command} of someone who knows no fences`, () =>
        Effect.gen(function* () {
          const { get, node, put, values } = yield* made
          const fence = fenceOf(yield* get(""))
          yield* node.handle(command, body)
          const after = yield* values
          expect(fenceOf(yield* put("old", fence))).toBe("")
          expect(yield* values).toEqual(after)
          yield* node.handle("delete", body)
          expect((yield* put("loaded again", fenceOf(yield* get("")))).body).not.toContain("Fence")
          expect(yield* values).toEqual(["loaded again"])
        })
      )
    }

    it.effect("accepts the second of two overlapping loads after it has stored the first", () =>
      Effect.gen(function* () {
        const { get, put, values } = yield* made
        const [one, other] = [fenceOf(yield* get("")), fenceOf(yield* get(""))]
        yield* put(1, one)
        yield* put(2, other)
        expect(yield* values).toEqual([2])
      })
    )

    it.effect("with emulateQuirks neither hands out nor checks fences, like a published server", () =>
      Effect.gen(function* () {
        const node = yield* CacheNode.make({ dialect, emulateQuirks: true })
        expect((yield* node.handle("get", bodyOf(dialect, "a", "x", ""))).body).not.toContain("Fence")
        expect((yield* node.handle("ping", '{"Replaces":null,"Fence":""}')).body).not.toContain("Fence")
        yield* node.handle("put", bodyOf(dialect, "a", "x", "1-2-3"))
        expect(yield* node.size).toBe(1)
      })
    )
  })
}

it.effect("a raft member refuses what was loaded before a write through another one", () =>
  Effect.gen(function* () {
    const raftGroup = yield* RaftGroup.make()
    const [first, second] = [
      yield* CacheNode.make({ dialect: "raft", raftGroup }),
      yield* CacheNode.make({ dialect: "raft", raftGroup })
    ]
    const fence = fenceOf(yield* second.handle("get", bodyOf("raft", "a", 0, "")))
    yield* first.handle("delete", bodyOf("raft", "a", 0))
    expect(fenceOf(yield* first.handle("put", bodyOf("raft", "a", "old", fence)))).toBe("")
  })
)

describe("a node that evicts a tag version", () => {
  const stores = {
    "a Map": undefined,
    "packed entries": () => new OffHeapKeyspace({ keyspaceSize: 10, maxMemory: 2 ** 16 })
  }
  for (const [name, makeEntries] of Object.entries(stores)) {
    it.effect(`tells clients to distrust what was loaded until then: ${name}`, () =>
      Effect.gen(function* () {
        const node = yield* CacheNode.make({ keyspaceSize: 10, makeEntries })
        const send = (command: string, Key: string, Value?: unknown) =>
          node.handle(command, JSON.stringify({ Gobj: { Key, Value, TTL: -1 }, Fence: "" }))
        const since = Effect.map(send("get", "none"), (reply) => Number.parseInt(fenceOf(reply), 10))
        yield* send("put", "\u0001tag:a", { at: 700, id: "a" })
        yield* send("put", "\u0001lock:a", { token: "a", until: 900 })
        yield* send("put", "user", { at: 900 })
        expect(yield* since).toBe(0)
        yield* TestClock.adjust("1 second")
        for (let i = 0; i < 10; i++) yield* send("put", `${i}`, i)
        expect(yield* since).toBe(701)
      })
    )
  }
})

for (const dialect of ["v1", "v2"] as const) {
  it.effect(`a ${dialect} node makes a later tag version for a put whose sender's clock is behind`, () =>
    Effect.gen(function* () {
      const node = yield* CacheNode.make({ dialect })
      const put = (at: number) => node.handle("put", bodyOf(dialect, "\u0001tag:a", { at, id: "a" }))
      const entries = () => Effect.map(node.entries, (entries) => entries.map(({ value }) => JSON.parse(value).at))
      for (const [sent, kept] of [
        [5, 5],
        [3, 6],
        [7, 7]
      ] as const) {
        expect((yield* put(sent)).status).toBe(200)
        expect(yield* entries()).toEqual([kept])
      }
    })
  )
}
