/** What a store does on every server, beyond reading and writing. */
import { describe, expect, layer as withLayer } from "@effect/vitest"
import { Clock, Effect, Fiber, HashMap, Latch, type Layer, Metric, Option, Schema } from "effect"
import { ClientMetrics, GhostDB } from "effect-ghostdb"
import { counter } from "../../support/cache.ts"
import * as TestClock from "../../support/TestClock.ts"

const unused = Effect.die("the source is asked")

const User = Schema.Struct({ id: Schema.Number, name: Schema.String })

/** A table that has the users below 100, and records what it is asked for. */
const table = () => {
  const asked: Array<ReadonlyArray<number>> = []
  const rows = (ids: ReadonlyArray<number>) =>
    Effect.sync(() => {
      asked.push(ids)
      return ids.filter((id) => id < 100).map((id) => ({ id, name: `user ${id}` }))
    })
  return { asked, rows, key: ({ id }: typeof User.Type) => id }
}

/** An effect that gives its value when it is let go. */
const held = <A>(value: A) =>
  Effect.map(Effect.all([Latch.make(false), Latch.make(false)]), ([begun, gate]) => ({
    effect: Effect.as(Effect.andThen(begun.open, gate.await), value),
    begun: begun.await,
    letGo: gate.open
  }))

let stores = 0

/** The options of a store that shares nothing with those of other tests. */
const exact = () => ({ prefix: `contract-${++stores}:`, ttl: 60, expiry: "exact" }) as const

/** `GhostDB.store` takes the prefix as its name, and keeps its own defaults. */
const named =
  (create: (name: string, subject: never, options: never) => unknown): unknown =>
  (subject: never, { expiry, prefix, name = prefix || "keys", ...options }: Record<string, string | undefined>) =>
    create(name, subject, options as never)

/** The tests are written with the types of `forSchema`, whose errors include those of `GhostDB.store`. */
const ofStore = { make: named(GhostDB.store) as typeof GhostDB.forSchema }

const outside = <A, E, R>(effect: Effect.Effect<A, E, R>) => effect

const forms = {
  forSchema: { make: GhostDB.forSchema, enter: outside },
  "GhostDB.store": { ...ofStore, enter: outside },
  "GhostDB.store in a namespace": { ...ofStore, enter: GhostDB.withNamespace("tenant") }
}

type Form = keyof typeof forms

/** Runs the contract for these forms of a store, by default for all. */
export const storeContract = <E>(
  server: string,
  layer: Layer.Layer<GhostDB, E>,
  only = Object.keys(forms) as Array<Form>
) => {
  for (const form of only) contract(`${form} on ${server}`, layer, forms[form])
}

const contract = <E>(name: string, layer: Layer.Layer<GhostDB, E>, { enter, make }: (typeof forms)[Form]) =>
  withLayer(layer, { timeout: "2 minutes" })(name, (it) => {
    const test = (title: string, body: () => Effect.Effect<void, unknown, GhostDB>) =>
      it.effect(title, () => enter(body()))

    test("a bound store needs no service", () =>
      Effect.gen(function* () {
        const store = yield* make(Schema.Number, { ...exact(), tags: ["bound"], clearable: true }).bound
        const alone = Effect.all([
          store.getOrElse("a", Effect.succeed(1)),
          store.request("a"),
          store.expireTags("bound"),
          store.get("a"),
          store.put("a", 2),
          store.getSomes(["a"]),
          store.clear,
          store.get("a")
        ])
        const clock = yield* Clock.Clock
        const results = yield* Effect.promise(() =>
          Effect.runPromise(Effect.provideService(enter(alone), Clock.Clock, clock))
        )
        const [some, none] = [Option.some(1), Option.none()]
        expect(results).toEqual([1, some, undefined, none, "STORED", new Map([["a", 2]]), undefined, none])
      }))

    test("no key of a schema is refused, and no two meet", () =>
      Effect.gen(function* () {
        const key = Schema.Union([Schema.String, Schema.Null, Schema.Array(Schema.NullOr(Schema.Number))])
        const store = make(Schema.Number, { prefix: "", key, ttl: 60 })
        const keys = [
          "",
          '""',
          "\ud800",
          "\ud801",
          "\ufffd",
          "null",
          null,
          "[1]",
          [1],
          [null],
          [Number.NaN],
          "\u0001tag:a"
        ]
        yield* store.putMany(keys.map((key, at) => [key, at] as const))
        expect([...(yield* store.getSomes(keys))]).toEqual(keys.map((key, at) => [key, at]))
      }))

    test("a loader returns rows, a map or a record", () =>
      Effect.gen(function* () {
        const options = exact()
        const users = make(User, { ...options, key: Schema.Number })
        const [two, three, four] = [2, 3, 4].map((id) => ({ id, name: `user ${id}` }))
        expect([...(yield* users.getOrElseMany([1, 999], table())).keys()]).toEqual([1])
        yield* users.getOrElseMany([2], () => Effect.succeed(new Map([[2, two!]])))
        yield* users.getOrElseMany([3], () => Effect.succeed(HashMap.make([3, three!])))
        yield* users.getOrElseMany([4], () => Effect.succeed({ 4: four! }))
        expect([...(yield* users.getOrElseMany([4, 3, 2], () => unused)).values()]).toEqual([four, three, two])
        expect(yield* make(User, options).get("2")).toEqual(Option.some(two))
      }))

    test("absent keys are remembered for as long as the option says, and until a write", () =>
      Effect.gen(function* () {
        const users = make(User, { ...exact(), key: Schema.Number, absenceTtl: 5, tags: ["absent"] })
        const source = table()
        const asks = (options = {}) =>
          Effect.map(users.getOrElseMany([1, 999], source, options), () => source.asked.splice(0).flat())
        expect([yield* asks(), yield* asks(), yield* asks({ lock: true })]).toEqual([[1, 999], [], []])
        expect(yield* users.get(999)).toEqual(Option.none())
        expect(yield* asks({ absenceTtl: 0 })).toEqual([999])
        for (const end of [TestClock.adjust("5 seconds"), users.delete(999), users.expireTags(["absent"])]) {
          yield* end
          expect(yield* asks()).toContain(999)
          expect(yield* asks()).toEqual([])
        }
        const late = { id: 999, name: "late" }
        expect(yield* users.getOrElse(999, Effect.succeed(late), { ttl: 0 })).toEqual(late)
        expect(yield* users.add(999, late)).toBe("STORED")
        expect((yield* users.getOrElseMany([999], () => unused)).get(999)).toEqual(late)
      }))

    for (const way of ["a key", "a tag", "a store"] as const) {
      const pages = () => {
        const options = exact()
        const tags = [options.prefix]
        const store = make(Schema.Number, { ...options, tags, staleFor: "10 seconds", clearable: true })
        const end = (keepStale: boolean) =>
          ({
            "a key": store.expire("a", { keepStale }),
            "a tag": GhostDB.expireTags(tags, { keepStale }),
            "a store": store.expireAll({ keepStale })
          })[way]
        return { store, end }
      }

      describe(`${way} that is ended with keepStale`, () => {
        test("is served at once while one caller loads", () =>
          Effect.gen(function* () {
            const [{ end, store }, source] = [pages(), yield* counter]
            yield* store.put("a", 0)
            yield* source.close
            yield* end(true)
            yield* end(true)
            expect(yield* store.get("a")).toEqual(Option.none())
            for (let read = 0; read < 3; read++) expect(yield* store.getOrElse("a", source.effect)).toBe(0)
            yield* source.open
            expect(yield* Effect.repeat(store.get("a"), { until: Option.isSome })).toEqual(Option.some(1))
            expect(source.state.runs).toBe(1)
          }))

        test("is served no longer than staleFor, and never after it was ended for good", () =>
          Effect.gen(function* () {
            const { end, store } = pages()
            for (const steps of [
              [end(true), TestClock.adjust("11 seconds")],
              [end(false), end(true)],
              [end(true), end(false)]
            ]) {
              yield* store.put("a", 0)
              for (const step of steps) yield* step
              expect(yield* store.getOrElse("a", Effect.succeed(1))).toBe(1)
            }
          }))

        test("is not made fresh by a load from before", () =>
          Effect.gen(function* () {
            const [{ end, store }, old] = [pages(), yield* held(0)]
            const loading = yield* Effect.forkChild(store.getOrElse("a", old.effect))
            yield* Effect.all([old.begun, end(true), old.letGo, Fiber.join(loading)])
            expect(yield* store.get("a")).toEqual(Option.none())
          }))
      })
    }

    for (const version of ["auto", undefined] as const) {
      test(`a new schema loads once beside an old one of the version ${version}, and a write ends both`, () =>
        Effect.gen(function* () {
          const [options, source] = [exact(), yield* counter]
          const before = make(Schema.Number, { ...options, version })
          const after = make(Schema.Struct({ run: Schema.Number }), { ...options, version: "auto" })
          const both = Effect.all([
            before.getOrElse("a", source.effect),
            after.getOrElse(
              "a",
              Effect.map(source.effect, (run) => ({ run }))
            )
          ])
          for (let round = 0; round < 5; round++) expect(yield* both).toEqual([1, { run: 2 }])
          yield* after.delete("a")
          expect(yield* both).toEqual([3, { run: 4 }])
          yield* before.put("a", 0)
          expect(yield* both).toEqual([0, { run: 5 }])
          yield* after.put("a", { run: 0 })
          expect(yield* before.get("a")).toEqual(Option.none())
        }))
    }

    test("ttl and tags get the key, and calls and writes replace tags or add to them", () =>
      Effect.gen(function* () {
        const store = make(Schema.Number, {
          ...exact(),
          key: Schema.Number,
          ttl: (value, key) => value + key,
          tags: (_, key) => ["own", `key ${key}`]
        })
        const fill = Effect.all([
          store.deleteMany([1, 2, 3, 4, 5]),
          store.getOrElse(1, Effect.succeed(1), { tags: ["other"] }),
          store.getOrElseMany([2], () => Effect.succeed([[2, 1]]), { extraTags: ["other"] }),
          store.put(3, 1, { tags: ["other"] }),
          store.putMany([[4, 1]], { extraTags: () => ["other"], ttl: 1 }),
          store.add(5, 1)
        ])
        for (const [end, left] of [
          [GhostDB.expireTags("own"), [1, 3]],
          [GhostDB.expireTags("other"), [5]],
          [GhostDB.expireTags(["key 2", "key 5"]), [1, 3, 4]],
          [TestClock.adjust("3 seconds"), [3, 5]]
        ] as const) {
          yield* fill
          yield* end
          expect([...(yield* store.getSomes([1, 2, 3, 4, 5])).keys()]).toEqual(left)
        }
      }))

    test("a cached function has delete and refresh for the same arguments", () =>
      Effect.gen(function* () {
        const source = yield* counter
        const args = Schema.Tuple([Schema.String, Schema.Record(Schema.String, Schema.Number)])
        const rate = yield* GhostDB.memoize(exact().prefix, () => source.effect, {
          ttl: 60,
          args,
          schema: Schema.Number
        }).bound
        const [one, same] = [rate("a", { x: 1, y: 2 }), rate("a", { y: 2, x: 1 })]
        expect(yield* Effect.all([one, same, rate("a", {})])).toEqual([1, 1, 2])
        expect(yield* Effect.all([rate.refresh("a", {}), rate("a", {}), one])).toEqual([3, 3, 1])
        expect(yield* Effect.all([rate.delete("a", {}), rate("a", {}), one])).toEqual(["REMOVED", 4, 1])
      }))

    test("refresh leaves the old value while it runs and if it fails, and replaces no later write", () =>
      Effect.gen(function* () {
        const store = make(Schema.Number, { ...exact(), expiry: "server" })
        yield* store.put("a", 1)
        expect(yield* Effect.flip(store.refresh("a", Effect.fail("down")))).toBe("down")
        expect(
          yield* store.refresh(
            "a",
            Effect.map(store.getOrElse("a", unused), (old) => old + 1)
          )
        ).toBe(2)
        expect(yield* store.get("a")).toEqual(Option.some(2))
        expect(yield* store.refresh("a", Effect.as(store.put("a", 4), 3))).toBe(3)
        expect(yield* store.get("a")).toEqual(Option.none())
      }))

    test("each store has its numbers", () =>
      Effect.gen(function* () {
        const own = `users of ${name}`
        const users = make(User, { ...exact(), name: own, ttl: 1, tags: ["counted"] })
        const read = (name: string) => users.getOrElse("1", Effect.as(TestClock.adjust("250 millis"), { name, id: 1 }))
        const later = TestClock.adjust("1 second")
        yield* Effect.all([read("a"), read("a"), read("a"), later, read("a"), later, read("b")])
        yield* Effect.all([users.expireTags("counted"), read("b")])
        const counts = { hits: 2, misses: 4, loads: 4, reloads: 2, unchanged: 1, audited: 0, outdated: 0 }
        const missReasons = { absent: 1, expired: 2, invalidated: 1 }
        // On real servers the clock shows today, whose nanoseconds a number cannot hold exactly.
        const others = {
          loadMillis: expect.closeTo(1000),
          savedMillis: expect.closeTo(500),
          unchangedAfterInvalidation: 1,
          getHits: 0,
          getMisses: 0,
          missReasons,
          notStored: {},
          failedAudits: 0
        }
        expect(yield* GhostDB.storeStats).toContainEqual({ store: own, ...counts, ...others })
        const metrics = Object.entries(ClientMetrics.store(own))
        const values = yield* Effect.forEach(metrics, ([name, one]) =>
          Effect.map(Metric.value(one), ({ count }) => [name, count])
        )
        expect(Object.fromEntries(values)).toEqual({
          ...counts,
          loadTime: expect.closeTo(1, 5),
          timeSaved: expect.closeTo(0.5, 5)
        })
      }))
  })
