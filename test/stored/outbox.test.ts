/** An outbox of either format is upgraded with its change records. */

import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber, Layer, Option, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import {
  cached,
  count,
  drained,
  fill,
  isListening,
  isolated,
  leaveOpen,
  noted,
  notes,
  run,
  serverLayer,
  start,
  startLogged,
  users,
  value
} from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import { recorder } from "../support/recorder.ts"
import { until } from "../support/until.ts"
import { fixture, patient } from "./places.ts"

/** The SQL of the first format, which has a note for each row. */
const oldSql = fixture("0.2.0-8f2ed6e/outbox.sql")

const isEmpty = (schema: string) => until(Effect.map(count("true", `${schema}.ghostdb_outbox`), (left) => left === 0))

const ids = [1, 2, 700, 1200]

/** Writes single rows, a few rows and many, and waits until the outbox of this schema has removed their entries. */
const expectRemovals = (schema: string) =>
  Effect.gen(function* () {
    yield* fill(users, ids)
    yield* run("insert into users values (1) on conflict (id) do update set name = ''")
    yield* run("insert into users values (2), (3) on conflict (id) do update set name = ''")
    yield* run("insert into users select generate_series(4, 1200) on conflict (id) do update set name = ''")
    yield* isEmpty(schema)
    assert.isEmpty(yield* cached(users, ids))
  })

const oldTriggers = count("tgname in ('ghostdb_rows_names', 'ghostdb_truncate_names')", "pg_trigger")

/** The rule of the recorded SQL. */
const rules = [
  Outbox.rule({
    name: "names",
    table: "users",
    columns: { id: Schema.NumberFromString, team: Schema.NullOr(Schema.String) },
    store: users,
    keys: ({ id }) => [id]
  })
]

const drain = (pollInterval: "10 millis" | "1 hour" = "10 millis") => Layer.build(Outbox.layer(rules, { pollInterval }))

const currentSql = Outbox.migration(rules)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the outbox", (it) => {
    describe("of 0.2.0", () => {
      const setUps: ReadonlyArray<readonly [Outbox.LayerOptions, string]> = [
        [{}, oldSql],
        [{ schema: "public" }, oldSql],
        [{ schema: "cache", listen: false }, fixture("0.2.0-8f2ed6e/outbox-schema.sql")]
      ]
      for (const [options, made] of setUps) {
        it.effect(`is upgraded where it is, with waiting, leased and rejected notes: ${JSON.stringify(options)}`, () =>
          Effect.gen(function* () {
            const schema = options.schema ?? "public"
            yield* run("create schema cache", made)
            yield* run(
              "insert into users select generate_series(1, 1200)",
              `update ${schema}.ghostdb_outbox set due = now() + interval '500 milliseconds' where id = 2`,
              `update ${schema}.ghostdb_outbox set due = 'infinity', error = 'no' where id = 700`,
              Outbox.migration(rules, options)
            )
            assert.deepStrictEqual([yield* count("true", `${schema}.ghostdb_outbox`), yield* oldTriggers], [1200, 0])
            assert.isNull(yield* value("to_regnamespace('ghostdb')"))
            yield* Effect.all([fill(users, ids), start(rules, options), isEmpty(schema)])
            assert.isEmpty(yield* cached(users, ids))
            yield* expectRemovals(schema)
          }).pipe(isolated())
        )
      }

      it.effect("is not locked while the upgrade waits for a writer, who would need it to get done", () =>
        Effect.gen(function* () {
          yield* run(oldSql)
          const commit = yield* leaveOpen("lock users in row exclusive mode")
          const upgrade = yield* Effect.forkChild(run(currentSql))
          const waiting = `select bool_or(relation = 'ghostdb_outbox'::regclass and mode = 'AccessExclusiveLock')
          from pg_locks group by pid having bool_or(not granted and relation = 'users'::regclass)`
          assert.strictEqual(yield* Effect.repeat(value(waiting), { until: (isLocked) => isLocked !== null }), "false")
          yield* Effect.all([commit, Fiber.join(upgrade)])
        }).pipe(isolated())
      )

      it.effect("is refused by a layer until its migration, which keeps the changes made meanwhile", () =>
        Effect.gen(function* () {
          yield* Effect.all([run(oldSql), fill(users, ids), run("insert into users values (1)")])
          assert.deepInclude(yield* Effect.flip(drain()), { _tag: "NotMigrated", rules: ["names"] })
          yield* Effect.all([run(currentSql), drain(), isEmpty("public")])
          assert.deepStrictEqual(yield* cached(users, ids), [2, 700, 1200])
        }).pipe(isolated())
      )

      it.effect("is warned of, and removed with its rule, if its triggers were added to an upgraded one", () =>
        Effect.gen(function* () {
          yield* run(oldSql)
          const logs = yield* startLogged(rules)
          yield* run(oldSql)
          yield* Effect.all([expectRemovals("public"), logs(/0.2.0 has installed triggers/)])
          yield* run(Outbox.removal("names"))
          assert.strictEqual(yield* count("tgrelid = 'users'::regclass", "pg_trigger"), 0)
        }).pipe(isolated())
      )

      it.effect("that was left beside a new one gives its notes to the next migration", () =>
        Effect.gen(function* () {
          yield* run(currentSql, "insert into users values (1)", oldSql)
          yield* run("delete from users where id = 1", "delete from ghostdb.ghostdb_outbox", currentSql)
          assert.deepStrictEqual([yield* count(), yield* count("true", "public.ghostdb_outbox")], [1, 0])
          assert.strictEqual(yield* oldTriggers, 0)
        }).pipe(isolated())
      )

      it.effect("moves out of `public` when a migration names the schema, partitions included", () =>
        Effect.gen(function* () {
          yield* run(
            "drop table users",
            "create table users (id int primary key, name text, team text) partition by range (id)"
          )
          yield* run("create table rest partition of users default", oldSql)
          yield* run("insert into users values (1)", currentSql, "insert into users values (2), (700)")
          yield* run(Outbox.migration(rules, { schema: "ghostdb" }), "drop table public.ghostdb_outbox")
          yield* Effect.all([fill(users, ids), start(rules), isEmpty("ghostdb")])
          assert.deepStrictEqual(yield* cached(users, ids), [1200])
          yield* expectRemovals("ghostdb")
        }).pipe(isolated())
      )
    })

    describe.each([
      ["0.3.0-7b125c3", false],
      ["0.4.0-65f182a", true]
    ] as const)("of %s", (name, hasPresentTriggers) => {
      const recordedSql = fixture(`${name}/outbox.sql`)

      it.effect("has its single and packed notes applied", () =>
        Effect.gen(function* () {
          yield* run(recordedSql, "insert into users values (1)", "insert into users select generate_series(2, 1200)")
          assert.isAbove(yield* count("size > 1"), 0)
          yield* Effect.all([fill(users, ids), drain(), drained])
          assert.isEmpty(yield* cached(users, ids))
          yield* expectRemovals("ghostdb")
        }).pipe(isolated())
      )

      it.effect("lets a transaction apply its own notes", () =>
        Effect.gen(function* () {
          const sql = yield* SqlClient.SqlClient
          yield* Layer.build(Layer.succeed(SqlClient.SqlClient, sql).pipe(Transactions.track(SqlClient.SqlClient)))
          yield* Effect.all([run(recordedSql), drain("1 hour"), fill(users, ids)])
          yield* sql.withTransaction(
            run("insert into users values (1)", "insert into users select generate_series(3, 700)")
          )
          assert.deepStrictEqual(yield* cached(users, ids), [2, 1200])
        }).pipe(isolated())
      )

      it.effect(
        `is migrated beside an open transaction, and is ${hasPresentTriggers ? "not " : ""}warned of until then`,
        () =>
          Effect.gen(function* () {
            const warnings = Effect.gen(function* () {
              const { layer, lines } = recorder()
              yield* Effect.provide(drain("1 hour"), layer)
              return lines.filter(({ text }) => text.includes("has installed triggers")).length
            })
            yield* Effect.all([run(recordedSql), fill(users, ids)])
            assert.strictEqual(yield* warnings, hasPresentTriggers ? 0 : 1)
            const commit = yield* leaveOpen("insert into users values (1)")
            yield* Effect.all([run("insert into users values (2)", currentSql), commit, Outbox.awaitApplied])
            assert.deepStrictEqual([yield* cached(users, ids), yield* warnings], [[700, 1200], 0])
          }).pipe(isolated())
      )

      it.effect(
        "keeps waiting, leased and rejected notes, and notes a row once, while both releases migrate in turns",
        () =>
          Effect.gen(function* () {
            for (const [at, made] of [recordedSql, currentSql, recordedSql, currentSql].entries()) {
              yield* run(made, `insert into users values (${ids[at]})`)
              assert.strictEqual(yield* noted(), at + 1)
              if (at === 0) yield* run(`update ${notes} set due = 'infinity', error = 'no'`)
              if (at === 1)
                yield* run(`update ${notes} set due = now() + interval '500 milliseconds' where error is null`)
            }
            yield* Effect.all([fill(users, ids), drain(), drained])
            assert.isEmpty(yield* cached(users, ids))
            yield* expectRemovals("ghostdb")
            yield* run(Outbox.removal("names"))
            assert.strictEqual(yield* count("tgrelid = 'users'::regclass", "pg_trigger"), 0)
          }).pipe(isolated())
      )
    })

    it.effect("of 0.4.0 has a note applied in the namespaces of its row", () =>
      Effect.gen(function* () {
        const names = GhostDB.store("name", Schema.String, { ...patient, namespace: "optional" })
        const lists = GhostDB.store("list", Schema.String, { ...patient, namespace: "optional", tags: ["users"] })
        const rule = Outbox.rule({
          name: "tenants",
          table: "users",
          columns: { id: Schema.String, team: Schema.NullOr(Schema.String) },
          store: names,
          keys: ({ id }) => [id],
          tags: () => ["users"],
          namespace: ({ team }) => team
        })
        const { withNamespace } = GhostDB
        const tenants = ["a:b", "moved", "other"]
        const owners = Effect.forEach([names, lists], (store) =>
          Effect.filter(tenants, (tenant) => Effect.map(withNamespace(store.get("1"), tenant), Option.isSome))
        )
        yield* run(fixture("0.4.0-65f182a/outbox-namespaces.sql"))
        yield* Layer.build(Outbox.layer([rule], { pollInterval: "1 hour", listen: true }))
        yield* isListening
        for (const [write, withName, withList] of [
          ["insert into users (id, team) values (1, 'a:b')", ["moved", "other"], ["moved", "other"]],
          ["update users set team = 'moved'", ["other"], ["other"]],
          ["insert into users (id) values (2)", tenants, []]
        ] as const) {
          for (const tenant of tenants)
            yield* withNamespace(Effect.all([names.put("1", ""), lists.put("1", "")]), tenant)
          // The layer does not poll, so only the triggers' notification can wake it.
          yield* Effect.all([run(write), isEmpty("ghostdb")])
          assert.deepStrictEqual<unknown>(yield* owners, [withName, withList], write)
        }
      }).pipe(isolated())
    )
  })
)
