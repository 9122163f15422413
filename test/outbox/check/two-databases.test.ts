/** Two databases with a table of one name share a cache, and one database is reached in different ways. */

import { describe, expect, layer } from "@effect/vitest"
import { Context, Effect, Layer, Option, Schema, Scope } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import { recorder } from "../../support/recorder.ts"
import { guardedProcess, type Options } from "../guarded.ts"
import { connect, isolated, run, Server, serverLayer, session, value } from "../support.ts"

const [todos, teams] = [Outbox.table("todos", { id: "integer" }), Outbox.table("teams", {})]
const create = run("create table todos (id int)", "create table teams ()", Outbox.migration([todos, teams]))

const store = GhostDB.store("row", Schema.String, { ttl: "1 hour", readTimeout: "1 minute" })
const load = (name: string) => Effect.as(Outbox.reads(todos.where({ id: 1 })), name)
const read = (name: string) => store.getOrElse("row", load(name))

/** The different values that all kinds of reads give, if their loads give `name`. */
const readAll = (name: string) =>
  Effect.all([
    read(name),
    store.getOrElse("all", Effect.as(Outbox.reads(todos.all), name)),
    store.getOrElse("outer", read(name)),
    GhostDB.withNamespace(read(name), "tenant"),
    Effect.map(
      store.getOrElseMany(["many"], () => Effect.map(load(name), (one) => new Map([["many", one]]))),
      (found) => found.get("many")
    )
  ]).pipe(
    GhostDB.withoutNamespace,
    Effect.map((values) => [...new Set(values)].join())
  )

const on = (server: Postgres.Server, database = "postgres") =>
  Effect.provideServiceEffect(SqlClient.SqlClient, connect(server, database))

/** Starts a process on a further database of the test's server. */
const startStaging = Effect.fnUntraced(function* (options?: Options, tables: ReadonlyArray<Outbox.Rule> = [todos]) {
  const name = `${yield* value("current_database()")}_staging`
  yield* run(`create database ${name}`)
  return yield* Effect.andThen(create, guardedProcess(tables, options)).pipe(on(yield* Server, name))
})

const start = (options?: Options) => Effect.andThen(create, guardedProcess([todos], options))

type Process = Effect.Success<ReturnType<typeof start>>

/** What two processes read in turn. The last read shows that the first has hits of its own entries. */
const inTurn = (one: Process, other: Process) =>
  Effect.all([one.run(readAll("a")), other.run(readAll("b")), one.run(readAll("c")), one.run(readAll("d"))])

const [apart, shared] = [[..."abcc"], [..."aaaa"]]

const warningsOf = <E, R>(effect: Effect.Effect<unknown, E, R>) => {
  const { layer, lines } = recorder()
  return Effect.map(Effect.provide(effect, layer), () => lines.filter(({ text }) => text.includes("another database")))
}

const trusts = [
  [false, false],
  [true, false],
  [true, true]
] as const

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("an entry", (it) => {
    it.effect.each([false, true])("of another database is a miss (near cache: %s)", (isNear) =>
      Effect.gen(function* () {
        const near = Layer.build(NearCache.layer({ capacity: 100, ttl: "1 hour", consistent: false }))
        const staging = yield* startStaging()
        const production = yield* start(isNear ? { client: Context.get(yield* near, GhostDB) } : {})
        yield* staging.run(readAll("staging"))
        // A near cache answers the later reads from its memory.
        for (let round = 0; round < 3; round++) expect(yield* production.run(store.get("row"))).toEqual(Option.none())
        expect(yield* production.run(readAll("production"))).toBe("production")
        expect(yield* production.run(readAll("a needless load"))).toBe("production")
        expect(yield* staging.run(readAll("staging"))).toBe("staging")
      }).pipe(isolated())
    )

    it.effect("of another server is a miss, although the databases have one oid", () =>
      Effect.gen(function* () {
        const [here, there] = [on(yield* Server), on(yield* Postgres.start())]
        yield* Effect.all([here(create), there(create)])
        for (const [first, second] of trusts) {
          const one = yield* here(guardedProcess([todos], { trustsRestarts: first }))
          const other = yield* there(guardedProcess([todos], { trustsRestarts: second }))
          expect(yield* inTurn(one, other)).toEqual(apart)
        }
      }).pipe(isolated())
    )

    it.effect("of another database gets a warning if that keeps happening", () =>
      Effect.gen(function* () {
        const [production, staging] = [yield* start(), yield* startStaging()]
        const meet = Effect.all([inTurn(production, staging), production.check, production.check])
        expect(yield* warningsOf(meet)).toEqual([])
        expect(JSON.stringify(yield* warningsOf(meet))).toMatch(/todos.*prefix.*other nodes/)
      }).pipe(isolated())
    )

    it.effect.each(trusts)("is shared with a role that may know less of the server (trust: %s)", ([first, second]) =>
      Effect.gen(function* () {
        const owner = yield* start({ trustsRestarts: first })
        const [role, asRole] = [`${yield* value("current_database()")}_role`, yield* session()]
        yield* run(
          `create role ${role}`,
          `grant usage on schema ghostdb to ${role}`,
          `grant select on all tables in schema ghostdb, public to ${role}`,
          `grant select on all sequences in schema ghostdb to ${role}`,
          "revoke execute on function pg_postmaster_start_time, pg_control_system, pg_current_wal_lsn from public"
        )
        yield* asRole(run(`set role ${role}`))
        const limited = yield* asRole(guardedProcess([todos], { trustsRestarts: second }))
        expect(yield* inTurn(owner, limited)).toEqual(shared)
      }).pipe(isolated())
    )

    it.effect("is shared by processes that differ in trustRestarts", () =>
      Effect.gen(function* () {
        expect(yield* inTurn(yield* start(), yield* guardedProcess([todos], { trustsRestarts: true }))).toEqual(shared)
      }).pipe(isolated())
    )

    it.effect("is a hit for a process of another database that does not declare its table", () =>
      Effect.gen(function* () {
        expect(yield* inTurn(yield* start(), yield* startStaging({}, [teams]))).toEqual(shared)
      }).pipe(isolated())
    )

    it.effect("is shared with a process that has the table in two databases", () =>
      Effect.gen(function* () {
        const [ofOne, ofBoth] = [yield* start(), yield* startStaging()]
        yield* guardedProcess([todos], { client: ofBoth.client })
        expect(yield* inTurn(ofOne, ofBoth)).toEqual(shared)
        yield* GhostDB.expireTags(["outbox-table:todos", "outbox-table:todos/"])
        expect(yield* Effect.andThen(ofOne.check, inTurn(ofBoth, ofOne))).toEqual(shared)
      }).pipe(isolated())
    )

    it.effect.each([false, true])("is shared after a restart, without a warning (trust: %s)", (trustsRestarts) =>
      Effect.gen(function* () {
        const folder = yield* Postgres.copied
        const scope = yield* Effect.scope
        const process = Scope.provide(guardedProcess([todos], { trustsRestarts }), scope)
        const [, early, late] = yield* Effect.scoped(
          Effect.flatMap(Postgres.serve(folder, {}, "SIGINT"), (server) =>
            on(server)(Effect.all([create, process, process]))
          )
        )
        yield* early.run(readAll("before"))
        const restarted = on(yield* Postgres.serve(folder, {}))
        const meanwhile = Effect.replicateEffect(Effect.andThen(early.check, inTurn(early, late)), 4)
        expect(yield* warningsOf(restarted(Effect.andThen(meanwhile, late.check)))).toEqual([])
        const seen = new Set(yield* inTurn(early, late))
        expect([seen.size, seen.has("before")]).toEqual([1, trustsRestarts])
      }).pipe(isolated())
    )
  })
)
