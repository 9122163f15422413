/** Generated schemas with the values of PostgreSQL's drivers, in the sources and in the releases from 0.10.0 on. */
import { setImmediate } from "node:timers/promises"
import { inspect } from "node:util"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Logger, Option, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as Internals from "../../src/cache/store/Internals.ts"
import * as Random from "../lab/simulation/Random.ts"
import { seeds } from "../support/seeds.ts"
import { generate } from "./driverSchemas.ts"
import { codeSince, type Release, sources } from "./releases.ts"

const hour = { ttl: "1 hour" } as const

/** Shows the kind of each part, and leaves out undefined members, as JSON does. */
const show = (value: unknown): string =>
  JSON.stringify([value], function (name, json) {
    const part = this[name]
    if (part instanceof Map) return { Map: [...part] }
    if (Array.isArray(part)) return part.map((item) => ({ item }))
    if (part === undefined || (typeof json === "object" && !(part instanceof Uint8Array))) return json
    return `${part.constructor.name} ${inspect(part)}`
  })

const cases = seeds(400).map((seed) => {
  const random = Random.make(seed, "driver values")
  const { draw, isClear, schema } = generate(random, random.int(0, 3))
  return { seed, isClear, schema, values: Array.from({ length: 6 }, () => Schema.decodeSync(schema)(draw())) }
})

const quietly = <A, E>(self: Effect.Effect<A, E, GhostDB>) =>
  self.pipe(Effect.provide(GhostDBTest), Effect.provide(Logger.layer([])))

describe.each(await codeSince("0.10.0-e14565d"))("$name and the sources", ({ release }) => {
  for (const way of ["value", "failure"]) {
    it.effect(`store a ${way} alike, or the sources store it so that nobody misreads it`, () =>
      Effect.gen(function* () {
        const counts = { stored: 0, unstored: 0 }
        for (const { isClear, schema, seed, values } of cases) {
          // Nothing else here waits, and the runner gives up on a process that is silent for a minute.
          yield* Effect.promise(() => setImmediate())
          for (const value of values.slice(0, 3)) {
            const what = `seed ${seed}: ${show(value)}`
            const read = ({ GhostDB }: Release, load: Effect.Effect<unknown, unknown>) =>
              GhostDB.store("s", schema, { ...hour, failure: { schema, ...hour } })
                .getOrElse("k", load)
                .pipe(Effect.merge, Effect.map(show))
            const hit = (by: Release) => Effect.catchDefect(read(by, Effect.die("miss")), Effect.succeed)
            const storedBy = (by: Release) =>
              Effect.all({
                removed: GhostDB.delete("s:k"),
                miss: read(by, way === "value" ? Effect.succeed(value) : Effect.fail(value)),
                entry: Effect.map(GhostDB.get("s:k"), (json) => JSON.stringify(Option.getOrUndefined(json))),
                byRelease: hit(release),
                bySources: hit(sources)
              })
            const [old, own] = [yield* storedBy(release), yield* storedBy(sources)]
            counts[own.entry === undefined ? "unstored" : "stored"]++
            if (old.entry !== undefined) {
              expect([own.entry, own.miss, own.bySources], what).toEqual([old.entry, old.miss, old.byRelease])
              continue
            }
            const expected = show(Schema.decodeSync(schema)(Schema.encodeSync(schema)(value)))
            expect(own.miss, what).toBe(way === "value" ? expected : show(value))
            expect(own.bySources, what).toBe(own.entry === undefined && !isClear ? "miss" : expected)
            expect([expected, "miss"], what).toContain(own.byRelease)
          }
        }
        expect(counts.unstored).toBeGreaterThan(counts.stored / 100)
      }).pipe(quietly)
    )
  }

  it.effect("give a key the same text, which no other key has", () =>
    Effect.gen(function* () {
      for (const { isClear, schema, seed, values } of cases) {
        const owners = new Map<string, string>()
        for (const id of values) {
          const what = `seed ${seed}: ${show(id)}`
          const textBy = ({ GhostDB }: Release) => {
            const store = GhostDB.store("s", Schema.Number, { ...hour, key: schema })
            return Effect.exit(Effect.sync(() => Internals.of(store)!.fix(id).key))
          }
          const [old, own] = [yield* textBy(release), yield* textBy(sources)]
          if (Exit.isFailure(own)) {
            expect(isClear, what).toBe(false)
            // The types of 0.10.0 refused a key with a bigint, and its run time let such keys share a text.
            if (Exit.isSuccess(old)) expect(show(Schema.encodeSync(schema)(id)), what).toContain("BigInt")
            continue
          }
          if (Exit.isSuccess(old)) expect(own.value, what).toBe(old.value)
          expect(owners.get(own.value) ?? what).toBe(what)
          owners.set(own.value, what)
        }
      }
    })
  )
})
