/** What is built on the service goes on while a master is killed. */
import { expect, it } from "@effect/vitest"
import { Effect, Fiber, Layer, Ref, Result, Schema } from "effect"
import { KeyValueStore, Persistence } from "effect/persistence"
import { GhostDB } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"
import * as Redis from "effect-ghostdb/Redis"
import { isInstalled } from "./programs.ts"
import { cluster, type Server, sentinel } from "./servers.ts"

const numbers = GhostDB.store("squares", Schema.Number, { ttl: 60 })

const keys = Array.from({ length: 30 }, (_, i) => `${i}`)

for (const [name, group] of [
  ["a Cluster", cluster(1000)],
  ["a group under Sentinel", sentinel]
] as const) {
  it.live.skipIf(!isInstalled)(`on ${name}, they give no old or wrong value, and fail with their own errors only`, () =>
    Effect.gen(function* () {
      const { options, servers } = yield* group
      const layers = Layer.mergeAll(
        GhostDBKeyValueStore.layer({ prefix: "texts" }),
        GhostDBPersistence.layerBackingGhostDB()
      ).pipe(Layer.provideMerge(Redis.layer(options)))
      yield* Effect.gen(function* () {
        const texts = yield* KeyValueStore.KeyValueStore
        const values = yield* (yield* Persistence.BackingPersistence).make("values")
        const isOver = yield* Ref.make(false)
        /** Writes and reads until all is well after the kill. Returns the errors. */
        const count = <A, E extends { readonly _tag: string }>(
          write: (key: string, value: A) => Effect.Effect<void, E>,
          read: (key: string) => Effect.Effect<unknown, E>,
          formOf: (value: number) => A
        ) =>
          Effect.gen(function* () {
            const errors = new Set<string>()
            for (let value = 1; ; value++) {
              const isLast = yield* Ref.get(isOver)
              const results = yield* Effect.forEach(
                keys,
                (key) => Effect.result(Effect.andThen(write(key, formOf(value)), read(key))),
                { concurrency: "unbounded" }
              )
              for (const result of results) {
                if (Result.isFailure(result)) errors.add(result.failure._tag)
                // A master that takes over may have lost it, but never has what it replaced.
                else if (result.success !== undefined) expect(result.success).toEqual(formOf(value))
              }
              if (isLast && results.every(Result.isSuccess)) return [...errors]
              yield* Effect.sleep("10 millis")
            }
          })
        const writing = yield* Effect.all(
          [
            count(texts.set, texts.get, String),
            count(
              (key, value: object) => values.set(key, value, undefined),
              values.get,
              (value) => ({ value })
            )
          ],
          { concurrency: "unbounded" }
        ).pipe(Effect.forkChild)
        const squares = numbers.getOrElseMany(keys, (missing) =>
          Effect.succeed(missing.map((key) => [key, Number(key) ** 2] as const))
        )
        const expected = new Map(keys.map((key) => [key, Number(key) ** 2]))
        const loading = yield* Effect.forkChild(
          Effect.repeat(
            Effect.andThen(
              Effect.map(squares, (found) => expect(found).toEqual(expected)),
              Effect.tap(Ref.get(isOver), Effect.sleep("10 millis"))
            ),
            { until: (isOver) => isOver }
          )
        )
        const roles = yield* Effect.forEach(servers, ({ client }) => Effect.promise(() => client.role()))
        const victim = servers[roles.findIndex(([role]) => role === "master")]!
        victim.client.disconnect()
        victim.child.kill("SIGKILL")
        const isMaster = ({ client }: Server) =>
          Effect.map(
            Effect.promise(() => client.role()),
            ([role]) => role === "master"
          )
        const before = roles.filter(([role]) => role === "master").length
        const others = servers.filter((server) => server !== victim)
        // Until a replica has taken over.
        yield* Effect.repeat(Effect.filter(others, isMaster), { until: ({ length }) => length === before })
        yield* Ref.set(isOver, true)
        yield* Fiber.join(loading)
        const [ofTexts, ofValues] = yield* Fiber.join(writing)
        expect(["KeyValueStoreError", "PersistenceError"]).toEqual(expect.arrayContaining([...ofTexts, ...ofValues]))
      }).pipe(Effect.provide(layers))
    })
  )
}
