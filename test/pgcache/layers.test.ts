/** Each layer of `PgCache` answers a read, and sees the next write. */
import { assert, describe, layer } from "@effect/vitest"
import { PGlite } from "@electric-sql/pglite"
import { Effect, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { inOwnProcess } from "../support/inOwnProcess.ts"
import { isInstalled } from "../support/postgres.ts"
import { isolated, names, run, serverLayer, start, users } from "./support.ts"

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("the layers of PgCache", (it) => {
    it.effect("layer loads a value again only after a change of its rows", () =>
      Effect.gen(function* () {
        const [inProcess, { loads, nameOf }] = [yield* start(PgCache.layer([users])), names()]
        const readBoth = inProcess(Effect.all([nameOf(1), nameOf(2)]))
        assert.deepStrictEqual(yield* readBoth, ["Ada", "Bob"])
        yield* run("update users set name = 'Ann' where id = 1")
        assert.deepStrictEqual(yield* readBoth, ["Ann", "Bob"])
        assert.deepStrictEqual(loads, [1, 2, 1])
        const { bytes, queries, ...counts } = yield* inProcess(PgCache.stats)
        const missReasons = { absent: 2, invalidated: 1 }
        assert.deepStrictEqual(counts, { hits: 1, misses: 3, missReasons, loads: 3, confirmations: 4, drops: [] })
        assert.isAbove(bytes, 0)
        assert.deepStrictEqual(queries, [
          {
            query: "name",
            hits: 1,
            loads: 3,
            notStored: {},
            wholeTables: [],
            dependsOn: { users: "by id" },
            endedBy: "users"
          }
        ])
      }).pipe(isolated)
    )

    it.effect("layerShared gives a process the value that another has loaded", () =>
      Effect.gen(function* () {
        const [one, other] = [
          yield* start(PgCache.layerShared([users], { release: "1" })),
          yield* start(PgCache.layerShared([users], { release: "1" }))
        ]
        const { loads, nameOf } = inOwnProcess(names)
        yield* Effect.andThen(one(nameOf(1)), GhostDB.awaitIdle)
        assert.strictEqual(yield* other(nameOf(1)), "Ada")
        assert.deepStrictEqual(loads, [1])
        yield* run("update users set name = 'Ann' where id = 1")
        assert.strictEqual(yield* other(nameOf(1)), "Ann")
      }).pipe(Effect.provide(GhostDBTest), isolated)
    )

    it.effect("layerOff runs every load", () =>
      Effect.gen(function* () {
        const { loads, nameOf } = names()
        yield* Effect.provide(Effect.all([nameOf(1), nameOf(1)]), PgCache.layerOff)
        assert.deepStrictEqual(loads, [1, 1])
      }).pipe(isolated)
    )

    it.effect("an audit accepts a right declaration", () =>
      Effect.gen(function* () {
        const [inProcess, { nameOf }] = [yield* start(PgCache.layer([users], { audit: true })), names()]
        assert.deepStrictEqual(yield* inProcess(Effect.all([nameOf(1), nameOf(1)])), ["Ada", "Ada"])
        assert.strictEqual((yield* inProcess(PgCache.stats)).hits, 1)
      }).pipe(isolated)
    )

    it.effect("runs on a PGlite that it shares with the application", () =>
      Effect.gen(function* () {
        const db = yield* Effect.acquireRelease(
          Effect.promise(() => PGlite.create()),
          (db) => Effect.promise(() => db.close())
        )
        const exec = (text: string) => Effect.promise(() => db.exec(text))
        yield* exec("create table users (id int, team text)")
        yield* exec(PgCache.migration([users]))
        const count = (team: string) =>
          Effect.promise(async () => (await db.query("select from users where team = $1", [team])).rows.length)
        const sizeOf = PgCache.query("size", count, {
          args: Schema.String,
          schema: Schema.Number,
          ttl: "1 hour",
          reads: (team) => [users.where({ team })]
        })
        const inProcess = yield* start(PgCache.layer([users], { driver: db }))
        const readBoth = inProcess(Effect.all([sizeOf("a"), sizeOf("b")]))
        assert.deepStrictEqual(yield* readBoth, [0, 0])
        yield* exec("insert into users values (1, 'a')")
        assert.deepStrictEqual(yield* readBoth, [1, 0])
        assert.include(yield* inProcess(PgCache.stats), { hits: 1, loads: 3 })
      }).pipe(Effect.scoped)
    )
  })
})
