/** The outbox of 0.2.0, with its notes, is upgraded while processes of both releases run. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber, Layer, Schema } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import {
  cached,
  count,
  fill,
  isolated,
  leaveOpen,
  ofUsers,
  run,
  serverLayer,
  start,
  startLogged,
  until,
  users,
  value
} from "../outbox/support.js"
import * as Postgres from "../support/postgres.js"
import { load } from "./releases.js"

const old = await load("0.2.0-8f2ed6e")

const oldRules = [
  old.Outbox.rule({
    name: "users",
    table: "users",
    columns: { id: Schema.NumberFromString },
    store: old.GhostDB.forSchema(Schema.String, { prefix: "user:", key: Schema.Number }),
    keys: ({ id }) => [id]
  })
]

/** A process of 0.2.0, which runs its migration at its start. */
const startOld = (options: Outbox.LayerOptions = {}) =>
  Effect.zipRight(
    run(old.Outbox.migration(oldRules, options)),
    Layer.build(old.Outbox.layer(oldRules, { pollInterval: "10 millis", ...options }))
  )

const isEmpty = (schema: string) => until(Effect.map(count("true", `${schema}.ghostdb_outbox`), (left) => left === 0))

const ids = [1, 2, 700, 1200]

/** Writes single rows, a few rows and many, and waits until the outboxes of these schemas have removed their entries. */
const expectRemovals = (...schemas: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    yield* fill(users, ids)
    yield* run("insert into users values (1) on conflict (id) do update set name = ''")
    yield* run("insert into users values (2), (3) on conflict (id) do update set name = ''")
    yield* run("insert into users select generate_series(4, 1200) on conflict (id) do update set name = ''")
    yield* Effect.forEach(schemas, isEmpty)
    assert.isEmpty(yield* cached(users, ids))
  })

const oldTriggers = count("tgname in ('ghostdb_rows_users', 'ghostdb_truncate_users')", "pg_trigger")

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the outbox of 0.2.0", (it) => {
    for (const options of [{}, { schema: "public" }, { schema: "cache", listen: false }]) {
      it.effect(`is upgraded where it is, with waiting, leased and rejected notes: ${JSON.stringify(options)}`, () =>
        Effect.gen(function* () {
          const schema = options.schema ?? "public"
          yield* run("create schema cache", old.Outbox.migration(oldRules, options))
          yield* run(
            "insert into users select generate_series(1, 1200)",
            `update ${schema}.ghostdb_outbox set due = now() + interval '500 milliseconds' where id = 2`,
            `update ${schema}.ghostdb_outbox set due = 'infinity', error = 'no' where id = 700`,
            Outbox.migration([ofUsers()], options)
          )
          assert.deepStrictEqual([yield* count("true", `${schema}.ghostdb_outbox`), yield* oldTriggers], [1200, 0])
          assert.isNull(yield* value("to_regnamespace('ghostdb')"))
          yield* Effect.all([fill(users, ids), start([ofUsers()], options), isEmpty(schema)])
          assert.isEmpty(yield* cached(users, ids))
          yield* expectRemovals(schema)
        }).pipe(isolated())
      )
    }

    it.effect("is not locked while the upgrade waits for a writer, who would need it to get done", () =>
      Effect.gen(function* () {
        yield* run(old.Outbox.migration(oldRules))
        const commit = yield* leaveOpen("lock users in row exclusive mode")
        const upgrade = yield* Effect.fork(run(Outbox.migration([ofUsers()])))
        const waiting = `select bool_or(relation = 'ghostdb_outbox'::regclass and mode = 'AccessExclusiveLock')
          from pg_locks group by pid having bool_or(not granted and relation = 'users'::regclass)`
        assert.strictEqual(yield* Effect.repeat(value(waiting), { until: (isLocked) => isLocked !== null }), "false")
        yield* Effect.all([commit, Fiber.join(upgrade)])
      }).pipe(isolated())
    )

    it.effect("is drained before its migration, and through it", () =>
      Effect.gen(function* () {
        yield* run(old.Outbox.migration(oldRules))
        yield* Layer.build(Outbox.layer([ofUsers()]))
        yield* Effect.all([expectRemovals("public"), run(Outbox.migration([ofUsers()])), expectRemovals("public")])
      }).pipe(isolated())
    )

    it.effect("is drained by a process of 0.2.0 alone after the upgrade, packed notes included", () =>
      Effect.gen(function* () {
        yield* Effect.all([startOld(), run(Outbox.migration([ofUsers()])), expectRemovals("public")])
      }).pipe(isolated())
    )

    it.effect("loses nothing while both releases start and migrate in turns", () =>
      Effect.gen(function* () {
        yield* Effect.scoped(Effect.all([startOld(), start([ofUsers()]), expectRemovals("public")]))
        yield* Effect.scoped(Effect.all([startOld(), expectRemovals("public")]))
        const logs = yield* startLogged([ofUsers()])
        yield* Effect.all([Effect.scoped(startOld()), expectRemovals("public"), logs(/0.2.0 has installed triggers/)])
        yield* run(Outbox.removal("users"))
        assert.strictEqual(yield* count("tgrelid = 'users'::regclass", "pg_trigger"), 0)
      }).pipe(isolated())
    )

    it.effect("works beside a new one, whose next migration takes its notes over", () =>
      Effect.gen(function* () {
        yield* Effect.scoped(Effect.all([start([ofUsers()]), startOld(), expectRemovals("public", "ghostdb")]))
        yield* run(
          "delete from users where id = 1",
          "delete from ghostdb.ghostdb_outbox",
          Outbox.migration([ofUsers()])
        )
        assert.deepStrictEqual([yield* count(), yield* count("true", "public.ghostdb_outbox")], [1, 0])
        assert.strictEqual(yield* oldTriggers, 0)
      }).pipe(isolated())
    )

    it.effect("moves out of `public` when a migration names the schema, partitions included", () =>
      Effect.gen(function* () {
        yield* run("drop table users", "create table users (id int primary key, name text) partition by range (id)")
        yield* run("create table rest partition of users default", old.Outbox.migration(oldRules))
        yield* run("insert into users values (1)", Outbox.migration([ofUsers()]), "insert into users values (2), (700)")
        yield* run(Outbox.migration([ofUsers()], { schema: "ghostdb" }), "drop table public.ghostdb_outbox")
        yield* Effect.all([fill(users, ids), start([ofUsers()]), isEmpty("ghostdb")])
        assert.deepStrictEqual(yield* cached(users, ids), [1200])
        yield* expectRemovals("ghostdb")
      }).pipe(isolated())
    )
  })
)
