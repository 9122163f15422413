/** Sessions, row-level security, a lagging counter and partitions, each on an audited layer as the recipes teach it. */

import { assert, describe, layer } from "@effect/vitest"
import { Clock, Effect, Redacted, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import { value } from "../outbox/support.ts"
import { isInstalled } from "../support/postgres.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"
import { listBy } from "./audit/audited.ts"
import { isolated, run, serverLayer } from "./support.ts"

/** Runs a program after these statements and the migration. Neither the audit nor the layer may have anything to say. */
const audited =
  (tables: Parameters<typeof PgCache.layer>[0], ...statements: ReadonlyArray<string>) =>
  <A, E>(program: Effect.Effect<A, E, PgCache.PgCache | SqlClient.SqlClient>) => {
    const { layer: logger, lines } = recorder()
    return Effect.gen(function* () {
      yield* run(...statements, PgCache.migration(tables))
      yield* Effect.provide(program, PgCache.layer(tables, { audit: true }))
      assert.deepStrictEqual(lines, [])
    }).pipe(Effect.provide(logger), isolated)
  }

const loads = Effect.map(PgCache.stats, ({ loads }) => loads)

const namesOf = (text: string) => Effect.map(run(text), (rows) => rows.map((row) => String(Reflect.get(row, "name"))))

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer)("PgCache keeps", (it) => {
    const sessions = PgCache.table("sessions", { token: "secret" })
    it.effect("a session until its logout or its end, and its token out of the log", () =>
      Effect.gen(function* () {
        const sql = yield* SqlClient.SqlClient
        const find = (token: Redacted.Redacted<string>) =>
          sql<{
            user_id: number
            ends: number
          }>`select user_id, ends from sessions where token = ${Redacted.value(token)}`
        const sessionsOf = PgCache.query("session", find, {
          args: Schema.Redacted(Schema.String),
          schema: Schema.Array(Schema.Struct({ user_id: Schema.Number, ends: Schema.Number })),
          ttl: "1 hour",
          reads: (token) => [sessions.where({ token })]
        })
        const userOf = (token: string) =>
          Effect.zipWith(
            sessionsOf(Redacted.make(token)),
            Clock.currentTimeMillis,
            (rows, time) => rows.find(({ ends }) => ends > time)?.user_id
          )
        const both = Effect.all([userOf("token-of-ada"), userOf("token-of-bob")])
        const ends = (yield* Clock.currentTimeMillis) + 60_000

        assert.deepStrictEqual(yield* both, [undefined, undefined])
        yield* run(`insert into sessions values ('token-of-ada', 1, ${ends}), ('token-of-bob', 2, ${ends})`)
        assert.deepStrictEqual([yield* both, yield* loads], [[1, 2], 4])
        yield* run("delete from sessions where user_id = 1")
        assert.deepStrictEqual([yield* both, yield* loads], [[undefined, 2], 5])
        yield* TestClock.adjust("1 minute")
        assert.deepStrictEqual([yield* both, yield* loads], [[undefined, undefined], 5])
        const log = yield* value("select string_agg(data::text, ' ') from ghostdb_log.ghostdb_log")
        assert.match(log, /[0-9a-f]{64}/)
        assert.notInclude(log, "token-of")
      }).pipe(audited([sessions], "create table sessions (token text primary key, user_id int, ends float8)"))
    )

    const drafts = PgCache.table("drafts", { author: "integer" })
    const members = PgCache.table("members", { user_id: "integer" })
    it.effect("the rows of a policy until a write of its role, or the end of a membership", () =>
      Effect.gen(function* () {
        const sql = yield* SqlClient.SqlClient
        const asUser = <A, E, R>(id: number, body: Effect.Effect<A, E, R>) =>
          sql.withTransaction(
            Effect.andThen(
              sql`select set_config('role', 'drafter', true), set_config('app.user_id', ${String(id)}, true)`,
              body
            )
          )
        const draftsOf = listBy(
          (id) => asUser(id, namesOf("select name from drafts order by name")),
          (id) => [drafts.where({ author: id }), members.where({ user_id: id })]
        )
        const both = Effect.all([draftsOf(1), draftsOf(2)])

        assert.deepStrictEqual(yield* both, [["Notes"], ["Roads"]])
        yield* asUser(1, run("insert into drafts values (1, 'Engines')"))
        assert.deepStrictEqual([yield* both, yield* loads], [[["Engines", "Notes"], ["Roads"]], 3])
        yield* run("delete from members where user_id = 2")
        assert.deepStrictEqual([yield* both, yield* loads], [[["Engines", "Notes"], []], 4])
      }).pipe(
        audited(
          [drafts, members],
          "create table members as select user_id from generate_series(1, 2) as user_id",
          "create table drafts (author int, name text)",
          "insert into drafts values (1, 'Notes'), (2, 'Roads')",
          "create role drafter",
          "grant select, insert on drafts, members to drafter",
          "alter table drafts enable row level security",
          `create policy own on drafts to drafter
           using (author = current_setting('app.user_id')::int and exists (select from members where user_id = author))`
        )
      )
    )

    const posts = PgCache.table("posts", { board: "integer" }, { ignoredColumns: ["views"] })
    it.effect("a list while its ignored counter changes, and the counter for a short ttl", () =>
      Effect.gen(function* () {
        const reads = (board: number) => [posts.where({ board })] as const
        const titlesOf = listBy((board) => namesOf(`select name from posts where board = ${board}`), reads)
        const viewsOf = PgCache.query(
          "views",
          (board: number) => namesOf(`select views as name from posts where board = ${board}`),
          {
            args: Schema.Number,
            schema: Schema.Array(Schema.String),
            ttl: "10 seconds",
            reads,
            audit: false
          }
        )
        const page = Effect.map(Effect.all([titlesOf(1), viewsOf(1), loads]), (parts) => parts.flat())

        assert.deepStrictEqual(yield* page, ["Notes", "0", 2])
        yield* run("update posts set views = views + 1")
        assert.deepStrictEqual(yield* page, ["Notes", "0", 2])
        assert.strictEqual(yield* value("select count(*) from ghostdb_log.ghostdb_log"), "0")
        yield* TestClock.adjust("10 seconds")
        assert.deepStrictEqual(yield* page, ["Notes", "1", 3])
        yield* run("update posts set views = views + 1, name = 'Roads'")
        assert.deepStrictEqual(yield* page, ["Roads", "2", 5])
      }).pipe(audited([posts], "create table posts as select 1 as board, 'Notes'::text as name, 0 as views"))
    )

    const events = PgCache.table("events", { shop: "integer" })
    it.effect("the rows of a partitioned table through moves, and writes and changes of its partitions", () =>
      Effect.gen(function* () {
        const find = (shop: number) => namesOf(`select name from events where shop = ${shop} order by name`)
        const eventsOf = listBy(find, (shop) => [events.where({ shop })])
        const after = (...statements: ReadonlyArray<string>) =>
          Effect.map(
            Effect.andThen(
              run(...statements),
              Effect.forEach([1, 2, 3], (shop) => eventsOf(shop))
            ),
            (lists) => lists.map((names) => names.join("")).join("|")
          )

        assert.strictEqual(yield* after("insert into events values (1, 'a'), (2, 'b')"), "a|b|")
        assert.deepStrictEqual([yield* after("insert into first values (1, 'c')"), yield* loads], ["ac|b|", 4])
        assert.deepStrictEqual(
          [yield* after("update events set shop = 2 where name = 'a'"), yield* loads],
          ["c|ab|", 6]
        )
        assert.strictEqual(yield* after("truncate first"), "|ab|")
        assert.strictEqual(yield* after("alter table events detach partition second"), "||")
        const third = [
          "create table third as select 3 as shop, 'd'::text as name",
          "alter table events attach partition third for values in (3)"
        ]
        assert.strictEqual(yield* after(...third), "||d")
        assert.strictEqual(yield* after("insert into third values (3, 'e')"), "||de")
        assert.strictEqual(yield* after("truncate third"), "||")
      }).pipe(
        audited(
          [events],
          "create table events (shop int, name text) partition by list (shop)",
          "create table first partition of events for values in (1)",
          "create table second partition of events for values in (2)"
        )
      )
    )
  })
})
