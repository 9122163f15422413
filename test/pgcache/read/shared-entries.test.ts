/** What `layerShared` puts on the servers, and which of their entries it takes. */

import { assert, describe, layer } from "@effect/vitest"
import { Clock, Effect, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Service from "../../../src/core/backend/Service.ts"
import * as Clocks from "../../support/Clocks.ts"
import { inOwnProcess } from "../../support/inOwnProcess.ts"
import { isInstalled } from "../../support/postgres.ts"
import { ofUser } from "../queries.ts"
import { findName, isolated, run, serverLayer, start, users } from "../support.ts"

/** This key and the members of its entry are a stored format. */
const key = "\u0001PgCache:name:1"

const stored = Effect.gen(function* () {
  yield* GhostDB.awaitIdle
  const read = yield* Service.backendOf(yield* GhostDB).get(key)
  return read._tag === "Hit" ? Object(read.value) : undefined
})

const replaceBy = (value: unknown) =>
  Effect.flatMap(GhostDB, (db) => Service.backendOf(db).put([{ key, value, ttl: 60 }]))

/** The query "name" as some process defines it. */
const define = (options: Partial<PgCache.QueryOptions<number, number, string | null, string | null, never>> = {}) =>
  inOwnProcess(() => PgCache.query("name", findName, { ...ofUser, ...options }))

const nameOf = define()

/** Starts a process. Its function reads, waits for the put, and says whether the read has loaded. */
const processOf = (tables: ReadonlyArray<PgCache.Table> = [users], release = "1") =>
  Effect.map(
    start(PgCache.layerShared(tables, { release })),
    (inProcess) =>
      <E>(read: Effect.Effect<unknown, E, PgCache.PgCache | SqlClient.SqlClient> = nameOf(1) as never) =>
        inProcess(
          Effect.map(
            Effect.all([PgCache.stats, read, GhostDB.awaitIdle, PgCache.stats]),
            ([a, , , b]) => b.loads > a.loads
          )
        )
  )

/** A time at which the servers keep all entries. */
const future = 4_000_000_000_000

const at = (millis: number) =>
  Clocks.make({ wall: () => future + millis, monotonic: () => process.hrtime.bigint(), sleep: () => Effect.never })

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("an entry of layerShared", (it) => {
    const test = <E>(title: string, body: Parameters<typeof isolated<void, E>>[0] | Effect.Effect<void, E, unknown>) =>
      it.effect(title, () => isolated(Effect.provide(body as Effect.Effect<void, E, GhostDB>, GhostDBTest)))

    test(
      "has its value, its tags, its epoch, its snapshot, its expiry and its versions",
      Effect.gen(function* () {
        yield* (yield* processOf())(Effect.provideService(nameOf(1), Clock.Clock, at(1000)))
        const { context, epoch, schema, services, snapshot, ...rest } = yield* stored
        assert.match(`${epoch} ${snapshot} ${schema}`, /^[\da-f]{16} \d+:\d+:[\d,]* \w+$/)
        const tags = ["outbox-table:users/", "outbox-table:users/id", "outbox-table:users/id=1"]
        assert.match(`${services} ${context}`, /effect\/sql\/SqlClient [\da-f]{64}$/)
        assert.deepStrictEqual(rest.tags.slice(0, 3), tags)
        assert.deepStrictEqual(
          { ...rest, tags },
          { value: "Ada", tags, expiresAt: future + 3_601_000, version: "release 1" }
        )
      })
    )

    test(
      "keeps its time of expiry in the process that takes it",
      Effect.gen(function* () {
        const [one, other] = [yield* processOf(), yield* processOf()]
        yield* one(Effect.provideService(nameOf(1), Clock.Clock, at(0)))
        assert.isFalse(yield* other(Effect.provideService(nameOf(1), Clock.Clock, at(3_599_999))))
        assert.isTrue(yield* other(Effect.provideService(nameOf(1), Clock.Clock, at(3_600_000))))
      })
    )

    const others = {
      "another version": define({ version: 2 }),
      "another schema": inOwnProcess(() =>
        PgCache.query("name", (id) => Effect.map(findName(id), String), {
          ...ofUser,
          schema: Schema.String
        })
      ),
      "more rows": define({ reads: () => [users.all] }),
      "the option local": define({ local: true })
    }
    for (const [what, query] of Object.entries(others)) {
      test(
        `is a miss for a query with ${what}`,
        Effect.gen(function* () {
          const [one, other] = [yield* processOf(), yield* processOf()]
          yield* one()
          assert.isTrue(yield* other(query(1)))
        })
      )
    }

    test(
      "is a miss for another release",
      Effect.gen(function* () {
        const [one, same, next] = [yield* processOf(), yield* processOf(), yield* processOf([users], "2")]
        assert.deepStrictEqual([yield* one(), yield* same(), yield* next()], [true, false, true])
      })
    )

    test(
      "of a query with a version serves all releases",
      Effect.gen(function* () {
        const [one, next, read] = [yield* processOf(), yield* processOf([users], "2"), define({ version: 1 })(1)]
        assert.deepStrictEqual([yield* one(read), yield* next(read)], [true, false])
      })
    )

    test(
      "is a miss if it has neither a release nor a version, as in 0.12.0",
      Effect.gen(function* () {
        const [one, other] = [yield* processOf(), yield* processOf([users], "auto")]
        yield* one()
        yield* replaceBy({ ...(yield* stored), version: "auto" })
        assert.isTrue(yield* other())
      })
    )

    test(
      "is a miss if it is damaged, and is then replaced",
      Effect.gen(function* () {
        const damages = [
          { tags: [] },
          { tags: [1] },
          { tags: ["other"] },
          { snapshot: "x" },
          { epoch: "" },
          { value: 1 },
          { expiresAt: "" }
        ]
        const [first, ...readers] = yield* Effect.forEach([0, 0, ...damages], () => processOf())
        yield* first!()
        const entry = yield* stored
        for (const [at, value] of ["text", ...damages.map((damage) => ({ ...entry, ...damage }))].entries()) {
          yield* replaceBy(value)
          assert.isTrue(yield* readers[at]!(), JSON.stringify(value))
          assert.strictEqual((yield* stored).value, "Ada")
        }
      })
    )

    test(
      "from before a process began is replaced by its load, which the others can use",
      Effect.gen(function* () {
        const [first, second] = [yield* processOf(), yield* processOf()]
        yield* first()
        yield* run("update users set name = 'Ben' where id = 2")
        const [young, younger] = [yield* processOf(), yield* processOf()]
        assert.deepStrictEqual([yield* young(), yield* younger(), yield* second()], [true, false, false])
      })
    )

    test(
      "is shared by processes with different lists of tables, but not with different declarations of its own",
      Effect.gen(function* () {
        const [teams, byTeam] = [PgCache.table("teams"), PgCache.table("users", { team: "text" })]
        yield* run("create table teams (id int)", PgCache.migration([teams, byTeam]))
        const [one, longer, different] = [
          yield* processOf(),
          yield* processOf([teams, users]),
          yield* processOf([byTeam])
        ]
        assert.deepStrictEqual([yield* one(), yield* longer(), yield* different()], [true, false, true])
      })
    )

    test(
      "is not made of a local value, nor of one that memory does not keep",
      Effect.gen(function* () {
        const [read, sql] = [yield* processOf(), yield* SqlClient.SqlClient]
        yield* read(sql.withTransaction(nameOf(1)))
        yield* read(define({ ttl: () => 0 })(1))
        yield* read(others["the option local"](1))
        assert.isUndefined(yield* stored)
      })
    )
  })
})
