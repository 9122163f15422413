/** Which changes of PostgreSQL's tables invalidate which entries, and what the migration does. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import {
  cached,
  count,
  drained,
  fill,
  invalidatedBy,
  isolated,
  messagesOf,
  noted,
  ofUsers,
  run,
  serverLayer,
  start,
  users
} from "../support.ts"

describe.skipIf(!isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the outbox's triggers", (it) => {
    it.effect("record inserts, updates, changed keys, deletes and TRUNCATE, and nothing that is rolled back", () =>
      Effect.gen(function* () {
        yield* start([ofUsers()])
        assert.deepStrictEqual(yield* invalidatedBy("insert into users (id) values (1), (2), (3)"), [1, 2, 3])
        assert.deepStrictEqual(yield* invalidatedBy("update users set name = 'Ada' where id = 2"), [2])
        assert.deepStrictEqual(yield* invalidatedBy("update users set id = 4 where id = 1"), [1, 4])
        assert.deepStrictEqual(yield* invalidatedBy("savepoint s", "delete from users", "rollback to s"), [])
        assert.deepStrictEqual(yield* invalidatedBy("delete from users where id = 3"), [3])
        assert.deepStrictEqual(yield* invalidatedBy("truncate users"), [2, 4])
      }).pipe(isolated())
    )

    it.effect("record the writes of a role without rights on the outbox, and of logical replication", () =>
      Effect.gen(function* () {
        yield* run("create role other", "grant all on users to other")
        yield* start([ofUsers()])
        const asOther = ["set local role other", "set local search_path = ''"]
        assert.deepStrictEqual(yield* invalidatedBy(...asOther, "insert into public.users (id) values (1)"), [1])
        assert.deepStrictEqual(yield* invalidatedBy(...asOther, "truncate public.users"), [1])
        const asReplica = "set local session_replication_role = replica"
        assert.deepStrictEqual(yield* invalidatedBy(asReplica, "insert into users (id) values (2)"), [2])
      }).pipe(isolated())
    )

    it.effect("cover the partitions of a table, also later ones", () =>
      Effect.gen(function* () {
        yield* run(
          "drop table users",
          "create table users (id int) partition by range (id)",
          "create table low partition of users for values from (1) to (3)"
        )
        yield* start([ofUsers()])
        yield* run("create table high partition of users for values from (3) to (5)")
        assert.deepStrictEqual(yield* invalidatedBy("insert into low values (1), (2)"), [1, 2])
        assert.deepStrictEqual(yield* invalidatedBy("insert into high values (3)"), [3])
        assert.deepStrictEqual(yield* invalidatedBy("update users set id = 4 where id = 1"), [1, 4])
        assert.deepStrictEqual(yield* invalidatedBy("truncate low"), [2])
        assert.deepStrictEqual(yield* invalidatedBy("truncate users"), [3, 4])
        yield* run(Outbox.migration([ofUsers()]), "insert into high values (3)")
        yield* drained
        assert.deepStrictEqual(yield* invalidatedBy("truncate high"), [3])
      }).pipe(isolated())
    )

    it.effect("record upserts, cascades, and rows that are written through a parent", () =>
      Effect.gen(function* () {
        yield* run(
          "create table teams (name text primary key)",
          "insert into teams values ('red')",
          "alter table users add foreign key (team) references teams on delete cascade",
          "insert into users (id, team) values (1, 'red'), (4, 'red')"
        )
        yield* start([ofUsers()])
        const upsert = "insert into users (id) values (1), (2) on conflict (id) do update set name = 'Ada'"
        assert.deepStrictEqual(yield* invalidatedBy(upsert), [1, 2])
        assert.deepStrictEqual(yield* invalidatedBy("delete from teams"), [1, 4])
        assert.deepStrictEqual(yield* invalidatedBy("update users set name = 'Bo' where false"), [])
        yield* run("create table admins () inherits (users)")
        assert.strictEqual((yield* Effect.flip(Layer.build(Outbox.layer([ofUsers()]))))._tag, "NotMigrated")
        yield* run(Outbox.migration([ofUsers()]), "create table people (id int)", "alter table users inherit people")
        assert.deepStrictEqual(yield* invalidatedBy("update people set id = 3"), [2, 3])
      }).pipe(isolated())
    )

    it.effect("pack the rows of a large statement, each once, and record a table without columns once", () =>
      Effect.gen(function* () {
        yield* run("insert into users (id) select generate_series(1, 2500)")
        yield* run(Outbox.migration([ofUsers(), Outbox.rule({ name: "all", table: "users", tags: () => ["all"] })]))
        yield* run("update users set name = 'Ada'", "update users set name = 'Bo' where id <= 20")
        assert.deepStrictEqual([yield* count("rule = 'users'"), yield* noted("rule = 'users'")], [4, 2520])
        assert.strictEqual(yield* noted("rule = 'all'"), 2)
        yield* fill(users, [1, 1500, 2500, 2501])
        yield* start([ofUsers()])
        yield* until(Effect.map(count("rule = 'users'"), (notes) => notes === 0))
        assert.deepStrictEqual(yield* cached(users, [1, 1500, 2500, 2501]), [2501])
      }).pipe(isolated())
    )

    it.effect("find the keys of bigints, UUIDs, dates, structs and cached functions", () =>
      Effect.gen(function* () {
        yield* run("create table orders (id bigint, customer uuid, placed timestamptz)")
        const byId = GhostDB.forSchema(Schema.String, { prefix: "id:", key: Schema.BigInt })
        const byCustomer = GhostDB.forSchema(Schema.String, { prefix: "customer:", key: Schema.String })
        const byBoth = GhostDB.forSchema(Schema.String, {
          prefix: "both:",
          key: Schema.Struct({ customer: Schema.String, placed: Schema.DateFromString })
        })
        let loads = 0
        const total = GhostDB.memoize("total", (_: string, __: bigint) => Effect.sync(() => ++loads), {
          ttl: "1 hour",
          args: Schema.Tuple([Schema.String, Schema.BigInt]),
          schema: Schema.Number
        })
        const of = {
          table: "orders",
          columns: { id: Schema.String, customer: Schema.String, placed: Schema.DateFromString }
        }
        const [id, customer] = [2n ** 63n - 1n, "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"]
        const placed = new Date("2024-03-02T10:00:00Z")
        yield* start([
          Outbox.rule({ ...of, name: "id", store: byId, keys: (row) => [BigInt(row.id)] }),
          Outbox.rule({ ...of, name: "customer", store: byCustomer, keys: (row) => [row.customer] }),
          Outbox.rule({ ...of, name: "both", store: byBoth, keys: ({ customer, placed }) => [{ placed, customer }] }),
          Outbox.rule({ ...of, name: "total", store: total, keys: (row) => [[row.customer, BigInt(row.id)]] })
        ])
        yield* Effect.all([
          fill(byId, [id, id - 1n]),
          fill(byCustomer, [customer]),
          fill(byBoth, [{ customer, placed }])
        ])
        assert.deepStrictEqual([yield* total(customer, id), yield* total(customer, 1n)], [1, 2])
        yield* invalidatedBy(
          "set local datestyle = 'German'",
          "set local timezone = 'Asia/Tokyo'",
          `insert into orders values (${id}, '${customer.toUpperCase()}', '${placed.toISOString()}')`
        )
        assert.deepStrictEqual(yield* cached(byId, [id, id - 1n]), [id - 1n])
        assert.isEmpty(yield* cached(byCustomer, [customer]))
        assert.isEmpty(yield* cached(byBoth, [{ customer, placed }]))
        assert.deepStrictEqual([yield* total(customer, id), yield* total(customer, 1n)], [3, 2])
      }).pipe(isolated())
    )

    it.effect("expire the tags of the old row and of the new one", () =>
      Effect.gen(function* () {
        const tags = ["team:red", "team:blue", "team:green", "all"]
        const lists = GhostDB.forSchema(Schema.String, { prefix: "list:", expiry: "exact" })
        const left = (statement: string) =>
          Effect.gen(function* () {
            for (const tag of tags) yield* lists.put(tag, "old", { tags: [tag] })
            yield* invalidatedBy(statement)
            return yield* cached(lists, tags)
          })
        yield* start([
          Outbox.rule({ name: "all", table: "users", tags: () => ["all"] }),
          Outbox.rule({
            name: "teams",
            table: "users",
            columns: { team: Schema.NullOr(Schema.String) },
            tags: ({ team }) => (team === null ? [] : [`team:${team}`])
          })
        ])
        assert.deepStrictEqual(yield* left("insert into users (id) values (1)"), tags.slice(0, 3))
        assert.deepStrictEqual(yield* left("update users set team = 'red'"), ["team:blue", "team:green"])
        assert.deepStrictEqual(yield* left("update users set team = 'blue'"), ["team:green"])
        assert.deepStrictEqual(yield* left("truncate users"), ["team:red", "team:green"])
      }).pipe(isolated())
    )

    it.effect("take any name and any value as it is, whatever the client does to names", () =>
      Effect.gen(function* () {
        const odd = `A "b".c'; \\ $$ $ghostdb$ %s $1 é`
        const name = `"${odd.replaceAll('"', '""')}"`
        yield* run(`create schema ${name}`, `create table ${name}.${name} (${name} text)`)
        const store = GhostDB.forSchema(Schema.String, { prefix: "odd:", key: Schema.String })
        const columns = { [odd]: Schema.String }
        const rule = Outbox.rule({ name: odd, schema: odd, table: odd, columns, store, keys: (row) => [row[odd]!] })
        yield* start([rule], { schema: odd })
        for (const statement of [`insert into ${name}.${name} values ($q$${odd}$q$)`, `truncate ${name}.${name}`]) {
          yield* fill(store, [odd, "other"])
          yield* run(statement)
          yield* until(Effect.map(count("true", `${name}.ghostdb_outbox`), (notes) => notes === 0))
          assert.deepStrictEqual(yield* cached(store, [odd, "other"]), ["other"])
        }
        yield* run(Outbox.removal(odd, { schema: odd }))
        assert.strictEqual(yield* count("tgname like 'ghostdb_on%'", "pg_trigger"), 0)
      }).pipe(isolated({ pool: { transformResultNames: (name: string) => name.toUpperCase() } }))
    )

    it.effect("are installed once by migrations that run together or again, which keep records and other rules", () =>
      Effect.gen(function* () {
        const migrate = run(Outbox.migration([ofUsers("first")]))
        yield* Effect.all([migrate, migrate, migrate, migrate], { concurrency: "unbounded" })
        yield* run("insert into users (id) values (1)", Outbox.migration([ofUsers("second")]))
        yield* run(Outbox.migration([ofUsers("second")]), "insert into users (id) values (2)")
        assert.deepStrictEqual([yield* count("rule = 'first'"), yield* count("rule = 'second'")], [2, 1])
        yield* run(Outbox.removal("first"), Outbox.removal("first"), "insert into users (id) values (3)")
        assert.deepStrictEqual([yield* count("rule = 'first'"), yield* count("rule = 'second'")], [0, 2])
      }).pipe(isolated())
    )

    it.effect("are not installed for a wrong name, and the error says what to write", () =>
      Effect.gen(function* () {
        const wrong = Outbox.rule({ name: "wrong", table: "users", columns: { ID: Schema.String }, tags: () => [] })
        yield* run("create table todos (org_id int)")
        for (const [rule, message] of [
          [wrong, /the rule "wrong" names the column "ID", which the table "users" lacks.*: "id"/],
          [Outbox.table("todos", { orgId: "integer" }), /Outbox.table names the column "orgId".*: "org_id"/],
          [Outbox.table("public.todos"), /Name the table "todos", and give "public" as the option schema/],
          [Outbox.table("100%"), /the table "100%", which does not exist. Create it.*search_path/],
          [Outbox.table("todos", {}, { schema: "shop" }), /the table "shop"."todos", which does not exist/]
        ] as const) {
          const error = yield* Effect.flip(run(Outbox.migration([rule])))
          assert.strictEqual(error._tag, "SqlError")
          assert.match(messagesOf(error), message)
        }
        yield* run("insert into users (id) values (1)")
      }).pipe(isolated())
    )

    it.effect("are not installed under the name of another table's rule, whose writes would then fail", () =>
      Effect.gen(function* () {
        yield* run("create table teams (code text)", Outbox.migration([ofUsers()]))
        const teams = Outbox.rule({ name: "users", table: "teams", columns: { code: Schema.String }, tags: () => [] })
        const messages = messagesOf(yield* Effect.flip(run(Outbox.migration([teams]))))
        assert.match(messages, /the rule "users" is also installed on the table users.*another name/)
        yield* run("insert into users (id) values (1)")
        assert.strictEqual(yield* count("rule = 'users'"), 1)
      }).pipe(isolated())
    )

    it.effect("are required by the layer: enabled, and with all columns of the rule", () =>
      Effect.gen(function* () {
        const missing = (rule: Outbox.Rule) =>
          Effect.map(Effect.flip(Layer.build(Outbox.layer([rule]))), (error) => error.message)
        assert.match(yield* missing(ofUsers()), /for the rule "users": run the SQL of Outbox.migration/)
        yield* run(Outbox.migration([ofUsers()]))
        const wider = Outbox.rule({ name: "users", table: "users", columns: { name: Schema.String }, tags: () => [] })
        assert.match(yield* missing(wider), /out of date/)
        yield* run("alter table users disable trigger ghostdb_on_update_users")
        assert.match(yield* missing(ofUsers()), /disabled/)
      }).pipe(isolated())
    )
  })
)
