/** Tags beside the previous release, and the entries of 0.2.0, to which a missing tag version means "never expired". */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Layer, Option, Schedule, Schema, type Scope } from "effect"
import * as Current from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import { ownPrefix } from "../redis/observed.ts"
import { isInstalled } from "../redis/programs.ts"
import { shared } from "../redis/shared.ts"
import { load, previous, runsCodeOf } from "./releases.ts"

type Package = Pick<typeof Current, "Client" | "GhostDB" | "SocketTransport"> & { Redis: typeof Redis }
type Connect = (release: Package) => Effect.Effect<Current.GhostDBService, unknown, Scope.Scope>

const neighbour: Package = await load(previous)
const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

const onNode = Effect.map(
  Current.NodeServer.make({ port: 0 }),
  ({ address }): Connect =>
    ({ Client, GhostDB, SocketTransport }) =>
      Effect.map(
        Layer.build(Layer.provide(Client.layer({ nodes: [address], ...patient }), SocketTransport.layer)),
        (context) => Context.get(context, GhostDB)
      )
)

const onRedis = Effect.map(shared("server"), ([port]): Connect => {
  const prefix = ownPrefix()
  return (release) => release.Redis.make({ url: `redis://127.0.0.1:${port}`, prefix, ...patient })
})

const processOf = ({ GhostDB }: Package, db: Current.GhostDBService) => {
  const options = { prefix: "page:", expiry: "exact", ttl: "1 hour", staleFor: "1 hour", tags: ["a"] } as const
  const run = <A, E>(effect: Effect.Effect<A, E, Current.GhostDB>) => Effect.provideService(effect, GhostDB, db)
  const store = GhostDB.forSchema(Schema.String, options)
  return {
    db,
    run,
    load: (key: string) => run(store.getOrElse(key, Effect.succeed(key))),
    /** Runs a load that fails when this effect has ended. */
    failAfter: (meanwhile: Effect.Effect<unknown, unknown>) =>
      Effect.flip(run(store.getOrElse("failing", Effect.andThen(Effect.orDie(meanwhile), Effect.fail("down"))))),
    awaitIdle: Effect.suspend(() => run(GhostDB.awaitIdle)),
    expire: (keepStale = false) => run(GhostDB.expireTags(["a"], { keepStale })),
    valid: (...keys: Array<string>) => Effect.map(run(store.getSomes(keys)), (found) => [...found.keys()]),
    served: (key: string) => Effect.isSuccess(run(store.getOrElse(key, Effect.fail("down"))))
  }
}

for (const [name, server, isSkipped] of [
  ["a node", onNode, false],
  ["Redis", onRedis, !isInstalled]
] as const) {
  const beside = (earlier: Package) =>
    Effect.gen(function* () {
      const connect = yield* server as Effect.Effect<Connect, unknown, Scope.Scope>
      const current = { ...Current, Redis }
      return [processOf(earlier, yield* connect(earlier)), processOf(current, yield* connect(current))] as const
    })

  if (runsCodeOf("0.2.0-8f2ed6e")) {
    const second: Package = await load("0.2.0-8f2ed6e")

    describe.skipIf(isSkipped)(`tags of 0.2.0 on ${name}`, () => {
      it.live("after one entry of 0.2.0, an expiry outlasts others that live much longer", () =>
        Effect.gen(function* () {
          const [old, current] = yield* beside(second)
          yield* old.load("short")
          yield* current.valid("short")
          yield* current.expire()
          const version = Option.getOrThrow(yield* current.db.get(ReservedKeys.tag("a"))) as {
            at: number
            until: number
          }
          expect(version.until - version.at).toBeGreaterThan(29 * 86_400_000)
        })
      )

      it.live("its entries are hits until their tag is expired", () =>
        Effect.gen(function* () {
          const [old, current] = yield* beside(second)
          // In the first round the tag has no version, and in the second it has one.
          for (let round = 0; round < 2; round++) {
            yield* Effect.all([old.load("old"), current.load("new")])
            expect(yield* current.valid("old", "new")).toEqual(["old", "new"])
            yield* current.expire()
            expect(yield* current.served("old")).toBe(false)
          }
        })
      )

      it.live("its expireTags ends an entry of the sources, also with keepStale", () =>
        Effect.gen(function* () {
          const [old, current] = yield* beside(second)
          for (const keepStale of [true, false]) {
            yield* Effect.all([current.load(`${keepStale}`), old.expire(keepStale)])
            expect(yield* current.valid(`${keepStale}`)).toEqual([])
          }
        })
      )
    })
  }

  describe.skipIf(isSkipped)(`tags beside ${previous} on ${name}`, () => {
    const both = beside(neighbour)

    for (const writer of [0, 1] as const) {
      const who = writer === 0 ? previous : "this release"
      it.live(`entries of both are hits for both, until ${who} expires their tag`, () =>
        Effect.gen(function* () {
          const sides = yield* both
          const valid = Effect.forEach(sides, (side) => side.valid("old", "new", "later"))
          for (let round = 0; round < 2; round++) {
            yield* Effect.all([sides[0].load("old"), sides[1].load("new"), sides[0].load("later")])
            expect(yield* valid).toEqual(Array(2).fill(["old", "new", "later"]))
            yield* sides[writer].expire()
            expect(yield* valid).toEqual([[], []])
          }
        })
      )

      it.live(`a load of ${who} that stores nothing shortens its tag version, unless the other's entry has it`, () =>
        Effect.gen(function* () {
          const sides = yield* both
          const [own, other] = writer === 0 ? sides : [sides[1], sides[0]]
          const minutesLeftAfter = (meanwhile: Effect.Effect<unknown, unknown>) =>
            Effect.gen(function* () {
              yield* own.db.delete(ReservedKeys.tag("a"))
              yield* Effect.andThen(own.failAfter(meanwhile), own.awaitIdle)
              const { until } = Option.getOrThrow(yield* own.db.get(ReservedKeys.tag("a"))) as { until: number }
              return (until - Date.now()) / 60_000
            })
          // A load need not wait for the version that it makes.
          const isMade = Effect.repeat(other.db.get(ReservedKeys.tag("a")), {
            until: Option.isSome,
            schedule: Schedule.upTo(Schedule.spaced(5), "1 minute")
          })
          expect(yield* minutesLeftAfter(isMade)).toBeLessThan(60)
          expect(yield* minutesLeftAfter(Effect.all([isMade, other.load("kept"), other.awaitIdle]))).toBeGreaterThan(60)
          expect(yield* own.valid("kept")).toEqual(["kept"])
        })
      )

      it.live(`keepStale by ${who} leaves this release's entry stale for both`, () =>
        Effect.gen(function* () {
          const sides = yield* both
          yield* sides[1].load("new")
          yield* sides[writer].expire(true)
          for (const side of sides) expect([yield* side.valid("new"), yield* side.served("new")]).toEqual([[], true])
        })
      )
    }

    it.live("a lost version brings no entry of this release back for either", () =>
      Effect.gen(function* () {
        const [old, current] = yield* both
        yield* current.load("new")
        yield* current.expire()
        yield* current.db.delete(ReservedKeys.tag("a"))
        expect([yield* old.valid("new"), yield* current.valid("new")]).toEqual([[], []])
      })
    )

    it.live("inherited tags are ordinary ones to the previous release", () =>
      Effect.gen(function* () {
        const [old, current] = yield* both
        const options = { prefix: "outer:", expiry: "exact" } as const
        const outer = Current.GhostDB.forSchema(Schema.String, { ...options, inheritTags: true })
        yield* current.run(outer.getOrElse("home", current.load("new")))
        const read = old.run(neighbour.GhostDB.forSchema(Schema.String, options).get("home"))
        expect(yield* read).toEqual(Option.some("new"))
        yield* old.expire()
        expect([yield* read, yield* current.run(outer.get("home"))]).toEqual([Option.none(), Option.none()])
      })
    )
  })
}
