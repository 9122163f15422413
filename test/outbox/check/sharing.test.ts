/** Programs whose tables have one name, in schemas of their own, must not keep old values because they share a queue. */

import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { SqlClient } from "effect/sql"
import { TestCluster } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { logOf } from "../readers.ts"
import { create, entriesOf, inService, isCached, members, role, serve, warm } from "../roles.ts"
import { connect, isolated, ofUsers, run, Server, serverLayer, value, withSingleWrites } from "../support.ts"

/** Runs effects as a program with a schema and a cache of its own. */
const program = (name: string) =>
  Effect.gen(function* () {
    const [server, database] = [yield* Server, yield* value("current_database()")]
    const user = `${name}_${database}`
    yield* run(
      `create schema ${name}`,
      `create role ${user} login superuser`,
      `alter role ${user} set search_path = ${name}`
    )
    const sql = yield* connect({ ...server, url: server.url.replace("postgres@", `${user}@`) }, database)
    const cache = yield* Layer.build(Layer.fresh(TestCluster.layer()))
    const as = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
      effect.pipe(Effect.provideService(SqlClient.SqlClient, sql), Effect.provide(cache))
    yield* as(create())
    return as
  })

/** A statement that makes a function has the layers check their triggers. */
const check = withSingleWrites(run("create or replace function nothing() returns int language sql as 'select 1'"))

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a table whose name another schema has too", (it) => {
    it.effect("is not cached until the remedy of the log is applied", () =>
      Effect.gen(function* () {
        const billing = yield* program("billing")
        const promoted = (table = members) =>
          Effect.gen(function* () {
            yield* Effect.all([run("update members set role = 'reader'"), Outbox.awaitApplied, entriesOf(table)])
            yield* Effect.all([
              run("update members set role = 'admin'"),
              billing(Outbox.awaitApplied),
              Outbox.awaitApplied
            ])
            return (yield* entriesOf(table)).map(([role]) => role).join()
          })
        const theirs = Outbox.table("members", { role: "text" })
        yield* Effect.gen(function* () {
          const log = yield* logOf(Effect.all([create(), serve(), warm, billing(serve([theirs])), check, check]))
          assert.match(log, /not cached.*"public"."members".*option schema.*flush the caches/)
          assert.lengthOf(log.match(/not cached, because it shares/g) ?? [], 2, "each layer warns once")
          assert.notInclude(log, "triggers for other columns")
          assert.include(log, `Outbox.removal("${theirs.name}")`)
          assert.strictEqual(yield* promoted(), "admin,admin,admin")
          assert.isFalse(yield* isCached())
        }).pipe(Effect.scoped)

        const [ours, named] = ["public", "billing"].map((schema) =>
          Outbox.table("members", { id: "integer" }, { schema })
        )
        yield* Effect.all([serve([ours!]), billing(serve([named!]))])
        yield* Effect.all([
          billing(until(isCached(named))),
          run(Outbox.removal(theirs.name), Outbox.removal(members.name))
        ])
        yield* Effect.all([check, until(isCached(ours))])
        assert.strictEqual(yield* promoted(ours), "admin,admin,admin")
      }).pipe(isolated())
    )

    it.effect(
      "is cached if each program has an outbox of its own, and an old process leaves the other's records alone",
      () =>
        Effect.gen(function* () {
          const billing = yield* program("billing")
          yield* Effect.all([create(), billing(serve()), run(Outbox.migration([members]))])
          yield* billing(Effect.andThen(run(Outbox.migration([members], { schema: "billing" })), check))
          yield* Effect.all([serve(), warm, run("update members set role = 'admin'")])
          yield* Effect.all([billing(Outbox.awaitApplied), Outbox.awaitApplied])
          assert.strictEqual(yield* role, "admin")
          assert.isTrue(yield* isCached())
        }).pipe(isolated())
    )

    it.effect("is cached beside a renamed copy or a child, and beside a moved copy once that is dropped", () =>
      Effect.gen(function* () {
        yield* Effect.all([create(), inService(warm), run("alter table members rename to former"), create()])
        yield* run("create schema child", "create table child.members () inherits (members)")
        assert.notInclude(yield* logOf(inService(warm)), "shares its queue")
        yield* Effect.all([run("create schema archive", "alter table members set schema archive"), create()])
        assert.match(yield* logOf(serve()), /shares its queue of changes with "archive"."members",.*leftover/)
        assert.isFalse(yield* isCached())
        yield* Effect.all([run("drop table archive.members cascade"), check, warm])

        // No other program takes the records of a declaration that names its schema.
        const named = Outbox.table("members", {}, { schema: "shop" })
        const make = run("create table shop.members (id int)", Outbox.migration([named]))
        yield* Effect.all([run("create schema shop"), make, run("alter table shop.members set schema archive"), make])
        assert.notInclude(yield* logOf(serve([named])), "shares its queue")
      }).pipe(isolated())
    )

    it.effect("is warned of if it has a rule of the same name", () =>
      Effect.gen(function* () {
        const billing = yield* program("billing")
        assert.notInclude(yield* logOf(serve([ofUsers()])), "is also installed")
        const log = yield* logOf(billing(Effect.andThen(run("create table users (id int)"), serve([ofUsers()]))))
        assert.match(log, /the rule "users" is also installed on "public"."users".*a name of its own/)
      }).pipe(isolated())
    )
  })
)
