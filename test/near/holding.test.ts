/** What a near cache holds and for how long, and which callers share a request. `../cache/table-driven/table.ts` explains a row. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Layer, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { Miss } from "../../src/core/model/Answer.ts"
import * as NearEntries from "../../src/near/NearEntries.ts"
import { start } from "../cache/table-driven/scenes.ts"
import { table } from "../cache/table-driven/table.ts"
import { inProcess } from "../support/clusters.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"
import { passingOn } from "../support/wrappers.ts"
import { makeServer, nearCacheOn, noAnswer } from "./processes.ts"
import type { Call } from "./writers.ts"

const exact = GhostDB.store("exact", Schema.Number, { ttl: 5 })
const plain = GhostDB.forSchema(Schema.Number, { prefix: "plain:", ttl: 5 })

describe("an entry that has five seconds to live", () => {
  /** Only one source knows the entry's end in each case, so that no other can hide its loss. */
  interface Source {
    /** Whether the node says how long an entry has left. Published servers do not. */
    readonly nodeTells?: boolean
    /** What another process writes. */
    readonly theirs?: Call<unknown>
    /** What the reader's own process writes afterwards. */
    readonly own?: Call<unknown>
    readonly read?: Call<unknown>
  }

  const sources = {
    "the node": { nodeTells: true, theirs: GhostDB.put("1", 1, 5) },
    "the entry": { theirs: exact.put("1", 1), read: exact.get("1") },
    "the reader's store": { theirs: plain.put("1", 1), read: plain.get("1") },
    "a put": { own: GhostDB.put("1", 1, 5) },
    "a put over a shorter one": { own: Effect.all([GhostDB.put("1", 1, 2), GhostDB.put("1", 1, 5)]) },
    "an add": { own: GhostDB.add("1", 1, 5) },
    "a putMany": { own: GhostDB.putMany(Object.entries({ 0: 1, 1: 1 }), { ttl: 5 }) },
    "an addMany": { own: GhostDB.addMany(Object.entries({ 0: 1, 1: 1 }), { ttl: 5 }) },
    "a put before adds that store nothing": {
      own: Effect.all([GhostDB.put("1", 1, 5), GhostDB.add("1", 2, 2), GhostDB.add("1", 2, 60)])
    },
    "the option absenceTtl": {},
    "absenceTtl, after the delete of a shorter entry": {
      own: Effect.all([GhostDB.put("1", 1, 2), GhostDB.delete("1")])
    }
  }

  const rule = table<keyof typeof sources, Source, never, never>(sources, Layer.empty)

  for (const [through, nearCaches, delay] of [
    ["a near cache", 1, 0],
    ["a near cache above one that has read it earlier", 2, 2000]
  ] as const) {
    rule(`is held by ${through} until then, and no longer`, { gives: [0, 1] }, (source) =>
      Effect.gen(function* () {
        const { nodeTells = false, own = Effect.void, read = GhostDB.get("1"), theirs = Effect.void } = source
        const server = yield* makeServer({ emulateQuirks: !nodeTells })
        const [{ db, readsOf }, other] = [yield* server.connect(), yield* server.connect()]
        const lower = yield* nearCacheOn(db, { absenceTtl: 5 })
        const { run } = nearCaches === 1 ? lower : yield* nearCacheOn(lower.db, { absenceTtl: undefined })
        yield* Effect.all([inProcess(other.db)(theirs), lower.run(own), lower.run(read)])
        // The end also applies when the entry is read a second time.
        yield* Effect.all([lower.clear, lower.run(read), TestClock.adjust(delay)])
        yield* Effect.all([run(read), TestClock.adjust(4999 - delay)])
        return [yield* readsOf(run(read)), yield* Effect.andThen(TestClock.adjust(1), readsOf(run(read)))]
      })
    )
  }

  rule("is held no longer because its reply was slow", { ways: ["the node", "the entry"], gives: 1 }, (source) =>
    Effect.gen(function* () {
      const { nodeTells = false, read = GhostDB.get("1"), theirs = Effect.void } = source
      const { db, inFlight, readsOf } = yield* (yield* makeServer({ emulateQuirks: !nodeTells })).connect()
      const { run } = yield* nearCacheOn(db)
      const { finish } = yield* Effect.andThen(inProcess(db)(theirs), inFlight(run(read)))
      yield* Effect.all([TestClock.adjust(1000), finish, TestClock.adjust(4000)])
      return yield* readsOf(run(read))
    })
  )
})

describe("a read", () => {
  const valueOf = Option.getOrNull
  const reads = {
    get: Effect.map(GhostDB.get("plain:1"), valueOf),
    getSomes: Effect.map(GhostDB.getSomes(["plain:0", "plain:1"]), (found) => found.get("plain:1") ?? null),
    "get of a store": Effect.map(plain.get("1"), valueOf),
    "getSomes of a store": Effect.map(plain.getSomes(["0", "1"]), (found) => found.get("1") ?? null)
  }

  const rule = table<keyof typeof reads, Call<unknown>, never, never>(reads, Layer.empty)

  for (const [does, reachesClient] of Object.entries({ "reaches a client": true, "answers by itself": false })) {
    const title = `through a service that ${does} logs ${reachesClient ? "no" : "one"} warning that nothing is held`
    rule(title, { gives: reachesClient ? 0 : 1 }, (read) =>
      Effect.gen(function* () {
        const [{ db }, { layer, lines }] = [yield* (yield* makeServer()).connect(), recorder()]
        const { run } = yield* nearCacheOn(
          reachesClient ? passingOn(db) : { ...db, get: () => Effect.succeed(Option.some(1)) }
        )
        yield* Effect.all([db.put("plain:0", 1), db.put("plain:1", 1)])
        yield* Effect.provide(run(Effect.all([read, read])), layer)
        return lines.filter(({ text }) => text.includes("holds nothing")).length
      })
    )
  }

  for (const [beneath, wrap] of [
    ["a client", <A>(db: A) => db],
    ["a wrapper", passingOn]
  ] as const) {
    /** The entry is 1, and the near cache hears of no other process. `replace` makes it 2 behind its back. */
    const scene = Effect.fnUntraced(function* (failOpen = false) {
      const server = yield* makeServer()
      const [own, other] = [yield* server.connect({ failOpen }), yield* server.connect()]
      yield* other.db.put("plain:1", 1)
      return { ...own, ...(yield* nearCacheOn(wrap(own.db))), replace: other.db.put("plain:1", 2) }
    })

    describe(`through a near cache on ${beneath}`, () => {
      rule("joins a request in flight, whose result is then held", { gives: [0, 1, 1] }, (read) =>
        Effect.gen(function* () {
          const { inFlight, readsOf, replace, run } = yield* scene()
          const { finish } = yield* inFlight(run(reads.getSomes))
          const results: Array<unknown> = []
          const joining = start(Effect.tap(run(read), (value) => Effect.sync(() => results.push(value))))
          const requests = yield* readsOf(Effect.flatMap(joining, (fiber) => Effect.andThen(finish, Fiber.join(fiber))))
          return [requests, ...results, yield* Effect.andThen(replace, run(read))]
        })
      )

      const inLoad = (read: Call<unknown>) => exact.getOrElse("outer", Effect.map(read, Number))

      rule("inside a load does not get what is held", { gives: 2 }, (read) =>
        Effect.flatMap(scene(), ({ replace, run }) =>
          Effect.andThen(Effect.all([run(read), replace]), run(inLoad(read)))
        )
      )

      rule("inside a load does not join a request in flight, not even another load's", { gives: 2 }, (read) =>
        Effect.gen(function* () {
          const { inFlight, replace, run } = yield* scene()
          const inAnother = exact.getOrElse("another", Effect.map(reads.getSomes, Number))
          const earlier = [yield* inFlight(run(read), "plain:"), yield* inFlight(run(inAnother), "plain:")]
          const later = yield* Effect.andThen(replace, start(run(inLoad(read))))
          yield* Effect.all(earlier.map(({ finish }) => finish))
          return yield* Fiber.join(later)
        })
      )

      rule("that is in flight during `clear` is not held", { gives: 2 }, (read) =>
        Effect.gen(function* () {
          const { clear, inFlight, replace, run } = yield* scene()
          const { finish } = yield* inFlight(run(read))
          return yield* Effect.andThen(Effect.all([replace, clear, finish]), run(read))
        })
      )

      for (const failOpen of [false, true]) {
        rule(`leaves no absence behind when it fails ${failOpen ? "open" : "with an error"}`, { gives: 1 }, (read) =>
          Effect.gen(function* () {
            const { during, run } = yield* scene(failOpen)
            yield* during(() => noAnswer, Effect.exit(run(read)))
            return yield* run(read)
          })
        )
      }
    })
  }
})

describe("a caller with other needs than the get in flight", () => {
  const like = (options: { readonly readTimeout?: "1 second"; readonly tags?: ["tag"] }) =>
    GhostDB.forSchema(Schema.Number, { prefix: "plain:", ttl: 5, expiry: "exact", ...options })

  const stores = {
    "it does not wait as long": like({ readTimeout: "1 second" }),
    "it must tell an outage from a miss": like({ tags: ["tag"] })
  }

  table(stores, Layer.empty)("neither waits for it nor shares its failure", { gives: [true, 1] }, (store) =>
    Effect.gen(function* () {
      const { db, heldUp } = yield* (yield* makeServer()).connect({ failOpen: true })
      const { run } = yield* nearCacheOn(db)
      yield* inProcess(db)(store.put("1", 1))
      const { finish } = yield* heldUp((wait) => () => Effect.andThen(wait, noAnswer), run(GhostDB.get("plain:1")))
      const later = yield* start(run(store.get("1")))
      const hasEnded = Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(later.pollUnsafe())))
      return [hasEnded, Option.getOrNull(yield* Effect.andThen(finish, Fiber.join(later)))]
    })
  )
})

it.effect("an entry that is held costs no request for a tag that is only guessed from its key", () =>
  Effect.gen(function* () {
    const { db, readsOf } = yield* (yield* makeServer()).connect()
    const { run } = yield* nearCacheOn(db)
    yield* run(Effect.all([exact.put("held", 1), exact.get("held")]))
    const declaring = (id: string) => Effect.as(GhostDB.dependsOn([`row:${id}`]), 1)
    yield* run(Effect.forEach(["11", "12", "13"], (id) => exact.getOrElse(id, declaring(id))))
    // The store has learned to guess, as the read of an entry that is not held shows.
    expect(yield* Effect.forEach(["other", "held"], (id) => readsOf(run(exact.getSomes([id]))))).toEqual([2, 0])
  })
)

it("a key whose write has failed is not held for its time, however many other writes fail", () => {
  let now = 0
  const entries = NearEntries.make({ capacity: 10, maxBytes: Infinity, lifetime: 1000 }, () => now)
  const isHeld = () => {
    entries.hold("0", new Miss(), Infinity)
    return entries.find("0", now) !== undefined
  }
  for (let key = 0; key <= 20_000; key++) entries.ownWrites.block(`${key}`, 10)
  expect(isHeld()).toBe(false)
  now = 10
  expect(isHeld()).toBe(true)
})
