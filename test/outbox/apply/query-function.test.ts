/** The layer's frequent queries run in a function that keeps their plans, and as texts wherever that cannot be called. */

import { assert, describe, layer } from "@effect/vitest"
import { Effect, Exit } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import { startIdle } from "../../tables/driver/support.ts"
import {
  cached,
  count,
  fill,
  isolated,
  notes,
  ofUsers,
  run,
  serverLayer,
  session,
  users,
  value,
  withSingleWrites
} from "../support.ts"

const rules = [ofUsers()]

const isFunction = "proname ^@ 'ghostdb_queries_'"

/** Runs a statement in which `FUNCTION` stands for the function. */
const onFunction = (statement: string) =>
  Effect.flatMap(value(`select oid::regprocedure from pg_proc where ${isFunction}`), (name) =>
    run(statement.replace("FUNCTION", `function ${name}`))
  )

const roles = run(
  ...["layer", "stranger"].map((role) => `do 'begin create role ${role}; exception when duplicate_object then end'`)
)

/** Starts a layer with the guide's rights. It gives a write, which says how the layer has sent its peek and its delete. */
const startLayer = (options: Outbox.LayerOptions = {}, home = "ghostdb") =>
  Effect.gen(function* () {
    yield* Effect.andThen(roles, run(`grant select, update, delete on "${home}".ghostdb_outbox to layer`))
    const on = yield* session()
    yield* on(run("set role layer"))
    const sent: Array<string> = []
    const reserve = Effect.map(on.sql.reserve, (connection) => ({
      executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) => {
        if (text.includes(" as level")) sent.push(text.includes("ghostdb_queries_") ? "call" : "text")
        return connection.executeUnprepared(text, parameters, undefined)
      }
    }))
    yield* Effect.provideService(startIdle(options, rules), SqlClient.SqlClient, { ...on.sql, reserve } as never)
    return Effect.gen(function* () {
      sent.length = 0
      yield* fill(users, [1])
      yield* run("insert into users values (1) on conflict (id) do update set name = ''")
      yield* Outbox.awaitApplied
      assert.deepStrictEqual([yield* cached(users, [1]), yield* count("true", `"${home}".ghostdb_outbox`)], [[], 0])
      return sent.join()
    })
  })

/** A statement after which the layer reads the catalog. */
const check = Effect.flatMap(session(), (on) => on(withSingleWrites(run("drop table if exists absent"))))

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the function for the layer's queries", (it) => {
    for (const [ofMigration, ofLayer] of [
      [undefined, undefined],
      [undefined, "ghostdb"],
      ["public", undefined],
      ["it's 100%", "it's 100%"]
    ]) {
      it.effect(`is called if the migration has the schema ${ofMigration}, and the layer ${ofLayer}`, () =>
        Effect.gen(function* () {
          yield* run(Outbox.migration(rules, { schema: ofMigration }))
          assert.strictEqual(yield* yield* startLayer({ schema: ofLayer }, ofMigration), "call,call")
        }).pipe(isolated())
      )
    }

    for (const damage of [
      "drop FUNCTION",
      "revoke all on FUNCTION from public",
      "alter FUNCTION rename to ghostdb_queries_0"
    ]) {
      it.effect(`gives way to the texts after ${damage}, in a running layer and at a start`, () =>
        Effect.gen(function* () {
          yield* run(Outbox.migration(rules))
          yield* Effect.gen(function* () {
            const write = yield* startLayer()
            yield* onFunction(damage)
            assert.deepStrictEqual([yield* write, yield* write], ["call,call,text,text", "text,text"])
          }).pipe(Effect.scoped)
          assert.strictEqual(yield* yield* startLayer(), "text,text")
        }).pipe(isolated())
      )
    }

    it.effect("is called again once a migration has put it back", () =>
      Effect.gen(function* () {
        const write = yield* Effect.andThen(run(Outbox.migration(rules)), startLayer())
        yield* Effect.all([onFunction("drop FUNCTION"), write, run(Outbox.migration(rules)), check])
        assert.strictEqual(yield* write, "call,call")
      }).pipe(isolated())
    )

    it.effect("gives its caller no rights, and a stranger none of the layer's", () =>
      Effect.gen(function* () {
        yield* Effect.andThen(roles, run(Outbox.migration(rules)))
        const name = yield* value(`select oid::regproc from pg_proc where ${isFunction}`)
        const [on, call] = [yield* session(), `select ${name}('[]', '', '', '', 'remove')`]
        yield* on(run(call, "set role stranger"))
        assert.isTrue(Exit.isFailure(yield* Effect.exit(on(run(call)))))
        yield* onFunction("alter FUNCTION owner to stranger")
        assert.strictEqual(yield* yield* startLayer(), "text,text")
      }).pipe(isolated())
    )

    it.effect("lets its delete commit without a flush, and leaves no setting behind", () =>
      Effect.gen(function* () {
        yield* run(Outbox.migration(rules))
        const name = yield* value(`select oid::regproc from pg_proc where ${isFunction}`)
        const settings = "current_setting('synchronous_commit') || current_setting('enable_seqscan')"
        const on = yield* session()
        yield* on(run("set synchronous_commit = on"))
        const during = yield* on(value(`select ${settings} from ${name}('[]', '', '', '', 'remove')`))
        assert.deepStrictEqual([during, yield* on(value(settings))], ["offon", "onon"])
      }).pipe(isolated())
    )

    it.effect("is left out by a migration that may not create it", () =>
      Effect.gen(function* () {
        yield* run(
          `create function refuse() returns event_trigger language plpgsql as $$ begin
            if exists (select from pg_proc where ${isFunction}) then raise insufficient_privilege; end if; end $$`,
          "create event trigger refuse on ddl_command_end execute function refuse()",
          Outbox.migration(rules)
        )
        assert.strictEqual(yield* yield* startLayer(), "text,text")
      }).pipe(isolated())
    )

    it.effect("goes with the last rule", () =>
      Effect.gen(function* () {
        yield* run(Outbox.migration([ofUsers("one"), ofUsers("other")]), Outbox.removal("one"))
        assert.strictEqual(yield* count(isFunction, "pg_proc"), 1)
        yield* run(Outbox.removal("other"))
        assert.strictEqual(yield* count(isFunction, "pg_proc"), 0)
      }).pipe(isolated())
    )

    for (const level of ["read committed", "repeatable read"]) {
      it.effect(`reads a few pages of a backlog by the plans of an empty table, under ${level}`, () =>
        Effect.gen(function* () {
          yield* run(
            Outbox.migration(rules),
            `alter table ${notes} set (autovacuum_enabled = false)`,
            `vacuum analyze ${notes}`
          )
          const name = yield* value(`select oid::regproc from pg_proc where ${isFunction}`)
          const on = yield* session()
          yield* on(run(`set default_transaction_isolation = '${level}'`))
          const [range, key] = ['[{"low":-7,"high":-7}]', '[{"id":-7,"rule":"users","data":{}}]']
          const pages = Effect.forEach(["poll", "wait", "lease", "remove"], (query) => {
            const call = `${name}('${query === "remove" ? key : range}', '["users"]', '0', '9', '${query}')`
            return Effect.map(on(run(`explain (analyze, buffers) select ${call}`)), (plan) => {
              const [, hit, read = 0] = /shared hit=(\d+)(?: read=(\d+))?/.exec(JSON.stringify(plan))!
              return Number(hit) + Number(read)
            })
          })
          yield* pages
          yield* run(`insert into ${notes} (id, rule, data, xid) overriding system value
            select -n, 'users', '{}', 1 from generate_series(1, 50000) as n`)
          // The table has over 500 pages, and its primary key over 300.
          for (const some of yield* pages) assert.isBelow(some, 150)
          assert.strictEqual(yield* count(), 49_999)
        }).pipe(isolated())
      )
    }
  })
)
