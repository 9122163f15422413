/** A near cache that has room for a fifth of the lists that are read, each of which has 50 tags of its own. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Service from "../../src/core/backend/Service.ts"
import { Hit, Miss } from "../../src/core/model/Answer.ts"
import * as NearEntries from "../../src/near/NearEntries.ts"
import { inProcess } from "../support/clusters.ts"
import * as TestClock from "../support/TestClock.ts"
import { makeServer, type NearOptions, nearCacheOn } from "./processes.ts"

const tags = (_: unknown, id: number) => Array.from({ length: 50 }, (_, at) => `user:${id}:${at}`)
const lists = GhostDB.store("list", Schema.Number, { key: Schema.Number, ttl: "1 hour", tags })
const list = (id: number) => lists.getOrElse(id, Effect.succeed(id))
const ids = Array.from({ length: 20 }, (_, id) => id)

const overrun = Effect.fnUntraced(function* (options: NearOptions) {
  const { db, readsOf } = yield* (yield* makeServer({ keyspaceSize: 2000, maxMemory: 10_000_000 })).connect()
  const backend = Service.backendOf(db)
  /** For how many keys the near cache has asked when they end, which costs Redis a command for each. */
  const asked = { ends: 0 }
  const getMany: typeof backend.getMany = (keys, options) => {
    if (options?.withTimeLeft) asked.ends += keys.filter((key) => !options.knowsTimeLeft?.(key)).length
    return backend.getMany(keys, options)
  }
  yield* inProcess(db)(Effect.forEach(ids, list))
  const { run } = yield* nearCacheOn(Service.make({ ...backend, getMany }), { ttl: "1 minute", ...options })
  yield* run(Effect.forEach([...ids, ...ids], list))
  asked.ends = 0
  return { asked, db, run, isHeld: (id: number) => Effect.map(readsOf(run(list(id))), (reads) => reads === 0) }
})

const limits = { capacity: { capacity: 210 }, maxBytes: { capacity: 100_000, maxBytes: 100_000 } }

for (const [limit, options] of Object.entries(limits)) {
  describe(`beyond its ${limit}`, () => {
    it.effect("it keeps what it has, and asks for the ends of few versions", () =>
      Effect.gen(function* () {
        const { asked, isHeld } = yield* overrun(options)
        const held = yield* Effect.forEach([...ids, ...ids], isHeld)
        expect(held.filter(Boolean).length).toBeGreaterThanOrEqual(4)
        expect(asked.ends / held.length).toBeLessThan(3)
      })
    )

    it.effect("it takes in a list that is read often", () =>
      Effect.flatMap(overrun(options), ({ isHeld }) =>
        Effect.map(Effect.replicateEffect(isHeld(10), 8), (held) => expect([held[1], held[7]]).toEqual([false, true]))
      )
    )

    it.effect("it follows a new working set in which no list comes twice in a row", () =>
      Effect.gen(function* () {
        const { isHeld, run } = yield* overrun(options)
        yield* run(Effect.replicateEffect(Effect.forEach([10, 11], list), 8))
        expect(yield* Effect.forEach([10, 11], isHeld)).toEqual([true, true])
      })
    )

    it.effect("it takes in any list once others have expired", () =>
      Effect.gen(function* () {
        const { isHeld } = yield* overrun(options)
        yield* TestClock.adjust("2 minutes")
        expect(yield* Effect.forEach([10, 10], isHeld)).toEqual([false, true])
      })
    )
  })
}

it.effect("a batch that is not taken in leaves no entry that is older than what it has read", () =>
  Effect.gen(function* () {
    const { db, isHeld, run } = yield* overrun(limits.capacity)
    const held = yield* Effect.filter(ids, isHeld)
    expect(held.length).toBeGreaterThan(1)
    yield* inProcess(db)(Effect.forEach(held, (id) => lists.put(id, -1)))
    // Inside a load, a batch also reads the entries that memory has.
    yield* run(
      lists.getOrElse(
        100,
        Effect.as(
          lists.getOrElseMany(ids, () => Effect.succeed([])),
          0
        )
      )
    )
    expect([...(yield* run(lists.getSomes(held))).values()]).toEqual(held.map(() => -1))
  })
)

it.effect("a consistent read that is not taken in gets nothing from a near cache beneath", () =>
  Effect.gen(function* () {
    const { db, isHeld, run } = yield* overrun({ capacity: 2000 })
    const above = yield* nearCacheOn(yield* run(GhostDB), { capacity: 10, consistent: true })
    yield* inProcess(db)(lists.put(1, -1))
    expect([yield* isHeld(1), yield* above.run(list(1))]).toEqual([true, -1])
  })
)

it("a few large values leave room for many tags", () => {
  const entries = NearEntries.make({ capacity: 1000, maxBytes: 1_000_000, lifetime: 1000 }, () => 0)
  entries.hold("large", new Hit("x".repeat(100_000)), Infinity)
  expect([entries.hasRoomFor(1, 200), entries.hasRoomFor(5, 1)]).toEqual([true, false])
})

describe.each([
  ["first", "second"],
  ["second", "first"]
])("a watch of two versions, %s and %s", (...keys) => {
  const watching = () => {
    const entries = NearEntries.make({ capacity: 3, maxBytes: Infinity, lifetime: 1000 }, () => 0)
    const hold = (key: string, lifetime = Infinity) => entries.hold(key, new Miss(), lifetime)
    hold("first")
    hold("second", 500)
    return { entries, hold, holds: entries.watch(keys) }
  }

  const ends: Record<string, (scene: ReturnType<typeof watching>) => void> = {
    dropped: ({ entries }) => entries.drop("second"),
    replaced: ({ hold }) => hold("second"),
    cleared: ({ entries }) => entries.clear(),
    "dropped, and the other cleared": ({ entries }) => {
      entries.drop("first")
      entries.clear()
    },
    "dropped with the other, after both were due for eviction": ({ entries, hold }) => {
      for (const key of ["a", "b"]) hold(key)
      keys.forEach(entries.drop)
    },
    evicted: ({ hold }) => ["a", "b", "c"].forEach((key) => hold(key))
  }
  it.each(Object.entries(ends))("ends for good if one is %s, as does another watch of them", (_, end) => {
    const scene = watching()
    const other = scene.entries.watch(keys)
    expect([scene.holds(0), other(0)]).toEqual([true, true])
    end(scene)
    expect([scene.holds(0), other(0), scene.holds(0)]).toEqual([false, false, false])
  })

  it("ends each time that they are held and watched anew", () => {
    const { entries, hold } = watching()
    for (const key of ["first", "first", "second", "second"]) {
      const holds = entries.watch(keys)
      expect(holds(0)).toBe(true)
      hold(key)
      expect(holds(0)).toBe(false)
    }
  })

  it("ends with the earlier of them", () => expect([0, 499, 500].map(watching().holds)).toEqual([true, true, false]))

  it("keeps them from eviction while it is used", () => {
    const { hold, holds } = watching()
    for (const key of ["a", "b", "c", "d"]) {
      expect(holds(0)).toBe(true)
      hold(key)
    }
  })
})
