/** A read of which a consistent near cache has only some keys. Only confirmations tell these readers of writes. */
import { describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Option, Result, Schema } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Service from "../../src/core/backend/Service.ts"
import { start } from "../cache/table-driven/scenes.ts"
import * as TestClock from "../support/TestClock.ts"
import { consistent, onConfirmations, prices, twoProcesses, withPrice } from "./confirming.ts"
import { type NearOptions, noAnswer } from "./processes.ts"
import type { Call } from "./writers.ts"

const authors = Array.from({ length: 50 }, (_, at) => `user:${at}`)
const lists = GhostDB.store("list", Schema.Number, { ttl: "1 hour" })
const loading = (value: number) => Effect.as(GhostDB.dependsOn(authors), value)

/** Reads a list, and loads the value on a miss. */
const list = (key: string, value: number) => lists.getOrElse(key, loading(value))

const renameAuthor = GhostDB.expireTags(["user:7"])

const roomy = { keyspaceSize: 1000, maxMemory: 10_000_000 }

/** Two processes, of which the reader has answered the lists "a" and "b" from memory. Both are 1. */
const holding = Effect.fnUntraced(function* (options: NearOptions = consistent) {
  const processes = yield* twoProcesses(options, roomy)
  const both = Effect.all([list("a", 1), list("b", 1)])
  yield* processes.reader(Effect.replicateEffect(both, 4))
  yield* TestClock.adjust(10)
  /** The result of the reader's call, and how many keys it has read from the node. */
  const counted = (call: Call<unknown>) =>
    Effect.gen(function* () {
      const results: Array<unknown> = []
      const { gets } = yield* processes.requestsOf(Effect.map(call, (value) => results.push(value)))
      return { value: results[0], keys: gets }
    })
  /** Runs a request whose confirmation is older than another process's write, and which then makes the call. */
  const overtaken = <A>(write: Call<unknown>, call: Call<A>) =>
    Effect.gen(function* () {
      const request = NearCache.together(Effect.andThen(GhostDB.get("slow"), call))
      const { finish } = yield* processes.network.inFlight(processes.reader(request), "slow")
      return yield* Effect.andThen(processes.writer(write), finish)
    })
  return { ...processes, counted, overtaken }
})

describe("a miss with 50 tags, of which one has changed", () => {
  const ways: Record<string, Call<unknown>> = {
    getOrElse: list("a", 2),
    "a request": NearCache.together(list("a", 2)),
    getOrElseMany: Effect.map(
      lists.getOrElseMany(["a"], () => Effect.map(loading(2), (value) => new Map([["a", value]]))),
      (all) => all.get("a")
    ),
    get: Effect.map(
      lists.get("a"),
      Option.getOrElse(() => 2)
    )
  }
  for (const [way, read] of Object.entries(ways)) {
    for (const who of ["writer", "reader"] as const) {
      it.effect(`reads one key in ${way}, after the ${who}'s write`, () =>
        Effect.gen(function* () {
          const processes = yield* holding()
          yield* processes[who](renameAuthor)
          expect(yield* processes.counted(read)).toEqual({ value: 2, keys: 1 })
          expect(yield* processes.writer(list("a", 3))).toBe(way === "get" ? 3 : 2)
        })
      )
    }
  }

  it.effect("reads none if memory has the new version, and the next read takes only the entry", () =>
    Effect.gen(function* () {
      const { counted, reader, writer } = yield* holding()
      yield* Effect.andThen(writer(renameAuthor), reader(list("a", 2)))
      expect(yield* counted(list("b", 2))).toEqual({ value: 2, keys: 0 })
      expect(yield* counted(list("b", 3))).toEqual({ value: 2, keys: 1 })
    })
  )

  it.effect("reads all if the near cache is not consistent", () =>
    Effect.gen(function* () {
      const { counted, reader } = yield* holding({})
      yield* reader(renameAuthor)
      expect(yield* counted(list("a", 2))).toEqual({ value: 2, keys: 51 })
    })
  )

  it.effect("renews the versions that would soon leave memory", () =>
    Effect.gen(function* () {
      const { counted, reader, writer } = yield* holding({ ...consistent, ttl: "400 millis" })
      yield* Effect.all([TestClock.adjust(300), writer(renameAuthor), reader(Effect.replicateEffect(list("a", 2), 3))])
      yield* TestClock.adjust(200)
      expect(yield* counted(list("a", 3))).toEqual({ value: 2, keys: 0 })
    })
  )
})

describe("a batch of three lists, each with ten tags of its own", () => {
  const keys = ["x", "y", "z"]
  const tagsOf = (key: string) => Array.from({ length: 10 }, (_, at) => `${key}${at}`)
  const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour", tags: (_, key) => tagsOf(key) })
  const batch = (age: string, some = keys) =>
    Effect.map(
      pages.getOrElseMany(some, (missing) => Effect.succeed(missing.map((key) => [key, `${age} ${key}`] as const))),
      (found) => [...found.values()]
    )

  for (const changed of [["x"], ["z"], ["y", "z"]]) {
    const expire = GhostDB.expireTags(changed.flatMap((key) => [`${key}3`, `${key}9`]))
    const expected = keys.map((key) => `${changed.includes(key) ? "new" : "old"} ${key}`)

    it.effect.each(["x y z", "x z", "y"])(`loads only the expired ${changed} if memory has %s`, (held) =>
      Effect.gen(function* () {
        const { reader, writer } = yield* twoProcesses(consistent, roomy)
        yield* writer(batch("old"))
        yield* reader(Effect.replicateEffect(batch("needless", held.split(" ")), 3))
        yield* Effect.andThen(TestClock.adjust(10), writer(expire))
        expect([yield* reader(batch("new")), yield* writer(batch("needless"))]).toEqual([expected, expected])
      })
    )

    it.effect(`misses nothing if ${changed} is newer than two of its held versions`, () =>
      Effect.gen(function* () {
        const { counted, overtaken, writer } = yield* holding({ ...consistent, capacity: 1000 })
        const ofAllTags = lists.getOrElse("all", Effect.succeed(1), { tags: keys.flatMap(tagsOf) })
        yield* Effect.all([writer(batch("old")), Effect.replicateEffect(counted(ofAllTags), 4), TestClock.adjust(10)])
        expect(yield* counted(ofAllTags)).toEqual({ value: 1, keys: 0 })
        const found = yield* overtaken(Effect.andThen(expire, batch("new")), pages.getSomes(keys))
        expect([...found.values()]).toEqual(expected)
      })
    )
  }
})

it.effect("each key gets its own value, whether it was held, fetched, or dropped by the confirmation", () =>
  Effect.gen(function* () {
    const { near, reader, writer } = yield* twoProcesses(consistent, roomy)
    const keys = [..."abcdefghijkl"]
    yield* writer(GhostDB.putMany(keys.map((key) => [key, key] as const)))
    yield* reader(Effect.replicateEffect(GhostDB.getMany(keys.slice(1, -1)), 3))
    yield* writer(Effect.all([GhostDB.put("c", "C"), GhostDB.put("j", "J")]))
    const reads = yield* Service.backendOf(near.db).getMany(keys, { trustsMemory: true })
    expect(Result.getOrThrow(Result.all(reads))).toMatchObject([..."abCdefghiJkl"].map((value) => ({ value })))
  })
)

describe("an entry from the server", () => {
  it.effect("is ended by a write that only the confirmation beside its read reports", () =>
    Effect.gen(function* () {
      const { counted, writer } = yield* holding()
      yield* writer(Effect.andThen(list("c", 1), renameAuthor))
      expect((yield* counted(list("c", 2))).value).toBe(2)
    })
  )

  it.effect("is not compared with memory if it has too few tags to be worth a confirmation", () =>
    Effect.gen(function* () {
      const { reader, writer } = yield* withPrice()
      yield* writer(Effect.andThen(prices.put("coffee", 1), GhostDB.expireTags(["prices"])))
      expect(yield* reader(prices.get("coffee"))).toEqual(Option.none())
    })
  )

  it.effect("does not come from the request of an earlier read", () =>
    Effect.gen(function* () {
      const { network, reader, writer } = yield* withPrice()
      const read = reader(prices.getOrElse("coffee", Effect.succeed(0)))
      const earlier = yield* Effect.andThen(writer(prices.put("coffee", 1)), network.inFlight(read))
      const later = yield* Effect.andThen(writer(prices.put("coffee", 2)), start(read))
      expect([yield* earlier.finish, yield* Fiber.join(later)]).toEqual([1, 2])
    })
  )

  it.effect("is not compared with memory if the confirmation fails", () =>
    Effect.gen(function* () {
      const { network, reader, writer } = yield* holding()
      yield* writer(Effect.andThen(list("c", 1), renameAuthor))
      const failing = onConfirmations(() => noAnswer)
      expect(yield* network.during(failing, reader(list("c", 2)))).toBe(2)
    })
  )

  it.effect("waits far less than a readTimeout for a confirmation that does not come", () =>
    Effect.gen(function* () {
      const { network, reader, writer } = yield* holding()
      yield* writer(Effect.andThen(list("c", 1), renameAuthor))
      const { fiber } = yield* network.heldUp(
        (wait) => onConfirmations((send) => Effect.andThen(wait, send)),
        reader(list("c", 2))
      )
      yield* TestClock.adjust(150)
      expect(yield* Fiber.join(fiber)).toBe(2)
    })
  )

  it.effect("that cannot be read takes no second request for its tags", () =>
    Effect.gen(function* () {
      const { counted, network } = yield* holding()
      const named = lists.getOrElse("c", Effect.succeed(2), { extraTags: authors })
      expect(yield* network.during(() => noAnswer, counted(named))).toEqual({ value: 2, keys: 1 })
    })
  )

  it.effect("that is newer than a held version is judged by the server's version", () =>
    Effect.gen(function* () {
      const { overtaken } = yield* holding()
      expect(yield* overtaken(Effect.andThen(renameAuthor, list("c", 2)), list("c", 3))).toBe(2)
    })
  )
})

it.effect("a held version that is older than an ended entry is read again for its load", () =>
  Effect.gen(function* () {
    const { overtaken, writer } = yield* holding()
    const read = (value: number) => lists.getOrElse("c", loading(value), { extraTags: ["own"] })
    const writes = Effect.all([renameAuthor, read(2), GhostDB.expireTags(["own"])])
    expect([yield* overtaken(writes, read(3)), yield* writer(read(4))]).toEqual([3, 3])
  })
)

describe("a load under a version that was replaced after the confirmation", () => {
  it.effect("reads its parts from the server", () =>
    Effect.gen(function* () {
      const { overtaken } = yield* holding()
      expect(yield* overtaken(renameAuthor, lists.getOrElse("outer", list("a", 2)))).toBe(2)
    })
  )

  it.effect("gives its value to no late caller", () =>
    Effect.gen(function* () {
      const { reader, writer } = yield* holding()
      const row = yield* Deferred.make<number>()
      const slow = lists.getOrElse("c", Effect.flatMap(Deferred.await(row), loading))
      const first = yield* start(reader(NearCache.together(slow)))
      const late = yield* Effect.andThen(writer(renameAuthor), start(reader(list("c", 2))))
      yield* Deferred.succeed(row, 1)
      expect([yield* Fiber.join(first), yield* Fiber.join(late)]).toEqual([1, 2])
    })
  )
})

it.effect("versions that the node has evicted still serve hits, but no load", () =>
  Effect.gen(function* () {
    const { reader, writer } = yield* holding()
    yield* writer(GhostDB.putMany(Array.from({ length: 1000 }, (_, at) => [`filler:${at}`, 0] as const)))
    expect(yield* reader(list("a", 2))).toBe(1)
    yield* reader(list("c", 1))
    expect(yield* writer(list("c", 2))).toBe(1)
  })
)

describe("shareValues", () => {
  const rows = GhostDB.store("rows", Schema.Array(Schema.Number), { ttl: "1 hour" })
  const read = rows.getOrElse("a", Effect.succeed([1]))

  it.effect("keeps the value that the first hit has decoded", () =>
    Effect.gen(function* () {
      const { reader, requestsOf, writer } = yield* twoProcesses({ ...consistent, shareValues: true })
      yield* Effect.andThen(writer(read), requestsOf(NearCache.together(GhostDB.get("other"))))
      const [first, second] = yield* reader(Effect.all([read, read]))
      expect(second).toBe(first)
    })
  )

  it.effect("does not keep the value of a late reply for a newer entry", () =>
    Effect.gen(function* () {
      const { network, reader, requestsOf, writer } = yield* twoProcesses({ ...consistent, shareValues: true })
      const late = yield* Effect.andThen(writer(read), network.inFlight(reader(rows.getSomes(["a"]))))
      yield* Effect.andThen(writer(rows.put("a", [2])), requestsOf(NearCache.together(GhostDB.get("other"))))
      // A plain read holds the new entry, and decodes nothing.
      yield* Effect.andThen(reader(GhostDB.get("rows:a")), late.finish)
      expect(yield* reader(read)).toEqual([2])
    })
  )

  it.effect("gives a load its own copy", () =>
    Effect.gen(function* () {
      const { reader, writer } = yield* twoProcesses({ ...consistent, shareValues: true })
      const frozen = Effect.map(read, (value) => Number(Object.isFrozen(value)))
      expect(yield* Effect.andThen(writer(read), reader(lists.getOrElse("outer", frozen)))).toBe(0)
    })
  )
})
