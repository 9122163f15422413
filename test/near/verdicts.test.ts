/** An entry with tags in a near cache's memory, which keeps its verdict while memory has the same tag versions. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB, type GhostDBService, NearCache } from "effect-ghostdb"
import * as PendingRemovals from "../../src/cache/flight/PendingRemovals.ts"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../src/core/backend/Service.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"
import { consistent, twoProcesses } from "./confirming.ts"
import { type NearOptions, nearCacheOn, noAnswer, onWrites } from "./processes.ts"
import type { Call } from "./writers.ts"

/** The verdict that a near cache keeps for the price of tea. */
const verdictIn = (db: GhostDBService) => {
  const memory = Service.backendOf(db).memory!
  const held = memory.find("price:tea", memory.now())
  return held?._tag === "Hit" ? held.kept : undefined
}

const options = { ttl: "1 hour", tags: ["drinks", "prices"] } as const
const prices = GhostDB.store("price", Schema.Number, options)

/** Each way to read gives 0 for a miss. */
const ways: Record<string, Call<unknown>> = {
  getOrElse: prices.getOrElse("tea", Effect.succeed(0)),
  get: Effect.map(
    prices.get("tea"),
    Option.getOrElse(() => 0)
  ),
  getMany: Effect.map(prices.getSomes(["tea"]), (all) => all.get("tea") ?? 0),
  getOrElseMany: Effect.map(
    prices.getOrElseMany(["tea"], () => Effect.succeed(new Map([["tea", 0]]))),
    (all) => all.get("tea")
  )
}

/** Two processes, of which the reader has answered the price 1 from memory. */
const holding = Effect.fnUntraced(function* (read: Call<unknown>, near: NearOptions = consistent) {
  const processes = yield* twoProcesses(near)
  yield* processes.writer(prices.put("tea", 1))
  expect(yield* processes.reader(Effect.all([read, read, read]))).toEqual([1, 1, 1])
  return processes
})

for (const [way, read] of Object.entries(ways)) {
  describe(way, () => {
    it.effect("compares no tags again, and counts the entry and its tags as hits", () =>
      Effect.gen(function* () {
        const { near, requestsOf } = yield* holding(read)
        const [before, verdict] = [yield* near.stats, verdictIn(near.db)]
        expect(yield* requestsOf(NearCache.together(Effect.all([read, read])))).toEqual({ confirmations: 1, gets: 0 })
        expect(verdictIn(near.db)).toBe(verdict ?? "no verdict")
        const { hits, misses } = yield* near.stats
        expect([hits - before.hits, misses - before.misses]).toEqual([6, 0])
      })
    )

    const ends: Record<string, Call<unknown>> = {
      "its last tag is expired": GhostDB.expireTags(["prices"]),
      "a tag's version is lost": Effect.flatMap(GhostDB, (db) =>
        Service.backendOf(db).delete([ReservedKeys.tag("drinks")])
      )
    }
    for (const [end, write] of Object.entries(ends)) {
      it.effect(`misses once ${end}, also if memory has the tag again`, () =>
        Effect.gen(function* () {
          const { reader, writer } = yield* holding(read)
          yield* writer(write)
          yield* reader(Effect.replicateEffect(prices.getOrElse("coffee", Effect.succeed(3)), 2))
          expect(yield* reader(read)).toBe(0)
        })
      )
    }

    it.effect.each(options.tags)("misses while the expiry of the tag %s waits for its retry", (tag) =>
      Effect.gen(function* () {
        const { network, reader } = yield* holding(read)
        const failing = onWrites(() => noAnswer)
        const afterFailure = Effect.andThen(Effect.ignore(GhostDB.expireTags([tag])), read)
        expect(yield* network.during(failing, reader(afterFailure))).toBe(0)
      }).pipe(Effect.provide(recorder().layer))
    )

    it.effect("misses when the entry's own time is up", () =>
      Effect.gen(function* () {
        const { reader } = yield* holding(read, {})
        yield* TestClock.adjust("2 hours")
        expect(yield* reader(read)).toBe(0)
      })
    )
  })
}

const price = ways.getOrElse!

it.effect("another store judges the entry for itself", () =>
  Effect.gen(function* () {
    const { reader } = yield* holding(price)
    const next = GhostDB.store("price", Schema.Number, { ...options, version: 2 })
    expect(yield* reader(next.get("tea"))).toEqual(Option.none())
  })
)

it.effect("a batch reads only the keys that memory cannot answer", () =>
  Effect.gen(function* () {
    const { reader, requestsOf, writer } = yield* holding(price, {})
    yield* writer(prices.put("coffee", 2))
    const both = prices.getSomes(["coffee", "tea"])
    expect(yield* requestsOf(both)).toEqual({ confirmations: 0, gets: 1 })
    expect([...(yield* reader(both))]).toEqual([
      ["coffee", 2],
      ["tea", 1]
    ])
  })
)

it.effect("a read that goes to the server leaves its request confirmed, and other entries their verdicts", () =>
  Effect.gen(function* () {
    const { near, requestsOf, writer } = yield* holding(price)
    yield* writer(prices.put("coffee", 2))
    const verdict = verdictIn(near.db)
    const request = NearCache.together(Effect.all([price, prices.getOrElse("coffee", Effect.succeed(0)), price]))
    expect((yield* requestsOf(request)).confirmations).toBe(1)
    expect(verdictIn(near.db)).toBe(verdict ?? "no verdict")
  })
)

const extraTags = ["sale", "summer"]

it.effect.each(extraTags)("a tag that only the call names shares the entry's confirmation, and ends it: %s", (tag) =>
  Effect.gen(function* () {
    const read = prices.getOrElse("tea", Effect.succeed(0), { extraTags })
    const { reader, requestsOf, writer } = yield* holding(read)
    expect(yield* requestsOf(read)).toEqual({ confirmations: 1, gets: 0 })
    yield* Effect.andThen(TestClock.adjust(10), writer(GhostDB.expireTags([tag])))
    expect(yield* reader(read)).toBe(0)
  })
)

it.effect.each([...options.tags, ...extraTags])("a read misses while the outbox hides its held tag %s", (tag) =>
  Effect.gen(function* () {
    const read = prices.getOrElse("tea", Effect.succeed(0), { extraTags })
    const { near, reader } = yield* holding(read)
    PendingRemovals.of(Service.backendOf(near.db).context).add(ReservedKeys.tag(tag), PendingRemovals.withoutRetries())
    expect(yield* reader(read)).toBe(0)
  })
)

it.effect("a read that skips memory holds a changed version at once, and insists on no leader", () =>
  Effect.gen(function* () {
    const { network, writer } = yield* twoProcesses({})
    const backend = Service.backendOf(network.db)
    const fresh: Array<unknown> = []
    const getMany: typeof backend.getMany = (keys, options) => {
      fresh.push(options?.fresh === true)
      return backend.getMany(keys, options)
    }
    const { run } = yield* nearCacheOn(Service.make({ ...backend, getMany }))
    const coffee = run(prices.getOrElse("coffee", Effect.succeed(0)))
    yield* Effect.andThen(writer(prices.put("tea", 1)), run(price))
    yield* writer(Effect.andThen(GhostDB.expireTags(["prices"]), prices.put("coffee", 2)))
    expect(yield* Effect.all([coffee, coffee])).toEqual([2, 2])
    expect(fresh).toEqual([false, false])
  })
)

describe("maxBytes", () => {
  const bytesAfter = (reads: number, maxBytes?: number) =>
    Effect.gen(function* () {
      const { near, reader, requestsOf, writer } = yield* twoProcesses({ maxBytes })
      yield* writer(prices.put("tea", 1))
      yield* reader(Effect.replicateEffect(price, reads))
      return { bytes: yield* near.bytes, gets: (yield* requestsOf(price)).gets }
    })

  it.effect("counts a verdict, once", () =>
    Effect.gen(function* () {
      const [fetched, judged, again] = yield* Effect.forEach([1, 2, 5], (reads) => bytesAfter(reads))
      expect(judged!.bytes).toBeGreaterThan(fetched!.bytes + 500)
      expect(again).toEqual(judged)
    })
  )

  it.effect("keeps no verdict in the place of the entry's own tags", () =>
    Effect.gen(function* () {
      const [fetched, judged] = yield* Effect.forEach([1, 2], (reads) => bytesAfter(reads))
      for (const reads of [2, 3])
        expect(yield* bytesAfter(reads, judged!.bytes - 1)).toEqual({ bytes: fetched!.bytes, gets: 0 })
    })
  )
})
