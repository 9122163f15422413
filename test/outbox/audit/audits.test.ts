/** On an audited layer, PostgreSQL says which tables a load has read, and one that it has not declared fails the test. */

import { describe, expect, layer } from "@effect/vitest"
import { Effect, Exit, Layer, Request, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest, Resolver } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { tenants } from "../../../src/cache/context/Namespaces.ts"
import { defectOf } from "../../support/exits.ts"
import * as Postgres from "../../support/postgres.ts"
import * as Requests from "../../support/Requests.ts"
import { recorder } from "../../support/recorder.ts"
import {
  connect,
  inTransaction,
  isolated,
  isStarted,
  noPolls,
  run,
  Server,
  serverLayer,
  start,
  track,
  value
} from "../support.ts"

const users = Outbox.table("users", { id: "integer" })
const todos = Outbox.table("todos", { org_id: "integer" })
const events = Outbox.table("events")
const archive = Outbox.table("users", {}, { schema: "archive" })

const options = { ttl: "1 hour" } as const
const texts = GhostDB.store("text", Schema.String, options)
const ruled = GhostDB.store("ruled", Schema.String, options)
const rule = Outbox.rule({ name: "ruled", table: "users", store: ruled, keys: () => ["1"] })

const schema = [
  "create table todos (id int, org_id int, author int)",
  "create table colours (name text)",
  "create table visits (id int)",
  "create table events (id int) partition by range (id)",
  "create table early_events partition of events for values from (0) to (10)",
  "create view authors as select users.* from users join todos on author = users.id",
  "create materialized view frozen as select * from users",
  "create function name_of(int) returns text stable language plpgsql as 'begin return (select name from users where id = $1); end'",
  "create schema archive",
  "create table archive.users (id int)",
  "insert into users values (1, 'Ann')",
  "insert into todos values (1, 7, 1)"
]

const switchOn = Effect.flatMap(GhostDB, (db) => Layer.build(GhostDB.audited(Layer.succeed(GhostDB, db))))

const setUp = Effect.all([run(...schema), track, start([users, todos, events, archive, rule]), isStarted])

const query = (text: string, ...parameters: ReadonlyArray<string | number>) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) => Effect.map(sql.unsafe(text, [...parameters]), JSON.stringify))

let keys = 0

/** A miss whose load runs these steps. */
const load = <E, R>(...steps: ReadonlyArray<Effect.Effect<unknown, E, R>>) =>
  Effect.suspend(() =>
    texts.getOrElse(
      `key ${keys++}`,
      Effect.as(
        Effect.forEach(steps, (step) => step),
        "value"
      )
    )
  )

const reportOf = <E, R>(test: Effect.Effect<unknown, E, R>) =>
  Effect.map(Effect.exit(GhostDB.auditAll(test)), (exit) =>
    Exit.isSuccess(exit) ? "" : defectOf(exit) || `it has failed without a report: ${exit}`
  )

/** The tables that the report of a test names. It leaves no entry behind, so that none of its loads runs again. */
const missing = <E, R>(test: Effect.Effect<unknown, E, R>) =>
  Effect.map(
    reportOf(Effect.andThen(test, GhostDB.flush)),
    (report) => /reads the tables? (.*?) without/.exec(report)?.[1] ?? report
  )

const ofUsers = query("select name from users where id = $1", 1)
const joined = query("select name from todos join users on users.id = author where org_id = $1", 7)
const readsTodos = Outbox.reads(todos.where({ org_id: 7 }))

const storeOf = (own: object = {}) => GhostDB.store(`store ${keys++}`, Schema.String, { ...options, ...own })

/** How a store is invalidated beside its tables: by its options, by a step of its load, or by a write of another key. */
interface Means {
  readonly own?: object
  readonly inLoad?: Effect.Effect<void>
  readonly write?: (store: ReturnType<typeof storeOf>) => Effect.Effect<unknown, unknown, GhostDB>
}

const allMeans = {
  nothing: {},
  "a list of tags": { own: { tags: ["users"] } },
  "tags of the key": { own: { tags: (_: string, key: string) => [`user:${key}`] } },
  "tags of the value": { own: { tags: (value: string) => [value] } },
  dependsOn: { inLoad: GhostDB.dependsOn(["user:1"]) },
  clear: { own: { clearable: true } },
  "tables: false": { own: { audit: { tables: false } } },
  delete: { write: (store) => store.delete("2") },
  put: { write: (store) => store.put("2", "a") },
  invalidating: { write: (store) => Effect.void.pipe(store.invalidating("2")) }
} satisfies Record<string, Means>

type Read = (
  declare: Effect.Effect<unknown, unknown, GhostDB | SqlClient.SqlClient>
) => Effect.Effect<unknown, unknown, GhostDB | SqlClient.SqlClient>

describe.skipIf(!Postgres.isInstalled)("the tables of a load", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    type Test = Parameters<ReturnType<typeof isolated>>[0]
    // With one connection, a question that waited for the load's own would never be answered.
    const test = (title: string, body: Test) =>
      it.effect(title, () => isolated({ pool: { maxConnections: 1 } })(Effect.all([switchOn, setUp, body])))

    test(
      "a forgotten join, a lost declaration and a table that the outbox lacks are named, without a write or a hit",
      Effect.gen(function* () {
        expect(yield* missing(load(Outbox.reads(todos.where({ org_id: 7 }), users.all), joined))).toBe("")
        expect(yield* reportOf(load(readsTodos, joined))).toContain('a load of the store "text" reads the table users')
        expect(yield* missing(load(joined))).toBe("todos, users")
        expect(yield* missing(load(readsTodos, query("select * from colours")))).toBe("colours")
        expect(yield* missing(load(Outbox.reads(users.where({ id: [] })), query("select from users limit 0")))).toBe("")
      })
    )

    test(
      "a load that only inherits declarations is not reported for a table that no layer has",
      Effect.gen(function* () {
        const inner = load(Outbox.reads(users.all), ofUsers)
        const ofColours = query("select * from colours")
        expect(yield* missing(load(inner, ofColours))).toBe("")
        expect(yield* missing(load(inner, query("select * from todos")))).toBe("todos")
        expect(yield* missing(load(inner, Outbox.reads(users.all), ofColours))).toBe("colours")
      })
    )

    test(
      "PostgreSQL finds the tables behind views, functions, policies, partitions and the search path",
      Effect.gen(function* () {
        const cases: Record<string, string> = {
          "select * from authors": "users",
          "with named as (select * from users) select * from named;": "users",
          "select name_of(1)": "users",
          "select string_agg(name, '; ') from users": "users",
          "select * from frozen": "frozen",
          "select * from events": "events",
          "select * from archive.users": "archive.users",
          "select 'users' as users -- from users": "",
          "select count(*)::int from pg_class, information_schema.tables": "",
          "insert into visits select 1": ""
        }
        for (const [text, tables] of Object.entries(cases))
          expect([text, yield* missing(load(readsTodos, query(text)))]).toEqual([text, tables])
        expect(yield* value("select count(*) from visits")).toBe("1")

        expect(yield* missing(load(Outbox.reads(events.all), query("select * from early_events")))).toBe("")
        expect(yield* missing(load(query("select * from early_events")))).toBe("events")
        const untyped = query("select * from users where $1::int is null or id = $1", 1)
        expect(yield* missing(load(readsTodos, untyped))).toBe("users")

        const archived = inTransaction(run("set local search_path = archive", "select * from users"))
        expect(yield* missing(load(Outbox.reads(archive.all), archived))).toBe("")
        expect(yield* missing(load(Outbox.reads(users.all), archived))).toBe("archive.users")

        yield* run(
          "create role member",
          "grant select on todos, users to member",
          "alter table todos enable row level security",
          "create policy own on todos using (author in (select id from users))"
        )
        const asMember = inTransaction(run("set local role member", "select * from todos"))
        expect(yield* missing(load(readsTodos, query("select * from todos")))).toBe("")
        expect(yield* missing(load(readsTodos, asMember))).toBe("users")
      })
    )

    test(
      "a query that was right is reported once the schema, or its settings make it read another table",
      Effect.gen(function* () {
        const reader = "stable language plpgsql as 'begin return (select min(id) from users); end'"
        const readsIf = (name: string) =>
          `create function ${name}(int) returns int stable language plpgsql as 'begin if $1 > 0 then return First_User(); end if; return 0; end'`
        yield* run(
          "create view shown as select id from todos",
          "create role guest",
          "create role staff",
          "grant select on todos, users to guest, staff",
          "create table archive.todos (id int)",
          "create table loose (id int)",
          "alter table events attach partition loose for values from (10) to (20)",
          `create function first_user() returns int ${reader}`,
          "create function constant() returns int stable language sql as 'select 1'",
          readsIf("sometimes")
        )
        const asGuest = inTransaction(run("set local role guest", "select * from todos"))
        const setting = (name: string) => (to: string) =>
          inTransaction(
            Effect.all([query(`select set_config('${name}', $1, true)`, to), query("select id from todos")])
          )
        type Query = Effect.Effect<unknown, unknown, SqlClient.SqlClient>
        const changed = (read: Query, ...statements: ReadonlyArray<string>) => [read, read, statements] as const
        const given = <A>(read: (value: A) => Query, first: A, second: A) => [read(first), read(second), []] as const
        const cases = {
          view: changed(query("select * from shown"), "create or replace view shown as select id from users"),
          function: changed(query("select constant()"), `create or replace function constant() returns int ${reader}`),
          partition: changed(query("select * from loose"), "alter table events detach partition loose"),
          search_path: given(setting("search_path"), "public", "archive"),
          policy: changed(
            asGuest,
            "alter table todos enable row level security",
            "create policy own on todos to guest using (author in (select id from users))"
          ),
          role: given(setting("role"), "staff", "guest"),
          member: changed(setting("role")("staff"), "grant guest to staff")
        }
        const found: Array<string> = []
        const declare = Outbox.reads(todos.all, events.all)
        for (const [name, [before, after, statements]] of Object.entries(cases)) {
          expect([name, yield* missing(load(declare, before))]).toEqual([name, ""])
          yield* run(...statements)
          found.push(yield* missing(load(declare, after)))
        }
        expect(found.join()).toBe("users,users,loose,archive.todos,users,users,users")

        yield* run("create view few as select sometimes(id) from todos where org_id = 8")
        expect(yield* missing(load(declare, query("select * from few")))).toBe("users")
      })
    )

    test(
      "each way to load is checked, and answers only for its own statements",
      Effect.gen(function* () {
        const inner = load(Outbox.reads(users.all), ofUsers)
        expect(yield* missing(load(inner))).toBe("")
        expect(yield* missing(load(inner, ofUsers))).toBe("users")
        expect(yield* missing(load(Outbox.reads(users.all), load(ofUsers)))).toBe("users")

        const loader = (ids: ReadonlyArray<string>) => Effect.map(ofUsers, (row) => ids.map((id) => [id, row] as const))
        expect(yield* missing(texts.getOrElseMany(["a", "b"], loader))).toBe("users")
        expect(yield* missing(texts.getOrElseMany(["c", "d"], loader, { lock: true }))).toBe("users")
        const memoized = GhostDB.memoize("f", () => ofUsers, {
          ...options,
          args: Schema.Tuple([]),
          schema: Schema.String
        })
        expect(yield* missing(memoized())).toBe("users")
        expect(yield* missing(GhostDB.withNamespace(load(ofUsers), "acme"))).toBe("users")
        tenants.exist = false
        expect(yield* missing(Effect.ignore(load(Effect.andThen(ofUsers, Effect.fail("not found")))))).toBe("users")

        interface Name extends Request.Request<string> {
          readonly _tag: "Name"
          readonly id: string
        }
        const sql = yield* SqlClient.SqlClient
        const resolver = Requests.makeBatched((requests: ReadonlyArray<Name>) =>
          Effect.andThen(
            Effect.orDie(sql`select name from users`),
            Effect.forEach(requests, (request) => Requests.succeed(request, "Ann"), { discard: true })
          )
        )
        const nameOf = (id: string) => Request.tagged<Name>("Name")({ id })
        const inBatch = <E, R>(read: (id: string) => Effect.Effect<unknown, E, R>) =>
          Effect.forEach(["x", "y"], read, { concurrency: "unbounded" })
        expect(yield* missing(inBatch((id) => load(Effect.request(nameOf(id), resolver))))).toBe("users")
        const declaring = (id: string) => load(Outbox.reads(users.all), Effect.request(nameOf(id), resolver))
        expect(yield* missing(inBatch(declaring))).toBe("")
        const cached = yield* Resolver.cached(resolver, { store: texts, key: ({ id }) => id })
        expect(yield* missing(inBatch((id) => Effect.request(nameOf(id), cached)))).toBe("users")
      })
    )

    test(
      "stores that may lag, belong to a rule, hold no tags or read no table of the outbox raise no alarm",
      Effect.gen(function* () {
        expect(yield* missing(storeOf({ audit: false }).getOrElse("1", ofUsers))).toBe("")
        expect(yield* missing(load(query("select * from colours")))).toBe("")
        expect(yield* missing(ruled.getOrElse("1", ofUsers))).toBe("")
        expect(yield* missing(GhostDB.forSchema(Schema.String, { prefix: "", ttl: 60 }).getOrElse("1", ofUsers))).toBe(
          ""
        )
      })
    )

    test(
      "a load that declares a table is reported for the others, however else and whenever its store is invalidated",
      Effect.gen(function* () {
        const declarations = {
          nothing: Effect.void,
          "one table": readsTodos,
          "no rows of one table": Outbox.reads(todos.where({ org_id: [] })),
          "both tables": Effect.andThen(readsTodos, Outbox.reads(users.all))
        }
        for (const [means, { inLoad = Effect.void, own, write }] of Object.entries<Means>(allMeans)) {
          for (const [declared, declare] of Object.entries(declarations)) {
            for (const order of write ? ["in an earlier test", "before the load", "after the load"] : ["never"]) {
              const name = `${means}, ${declared}, written ${order}`
              const store = storeOf(own)
              const writeIf = (when: string) => (when === order && write ? write(store) : Effect.void)
              const read = store.getOrElse("1", Effect.andThen(Effect.andThen(inLoad, declare), joined))
              yield* missing(writeIf("in an earlier test"))
              const found = yield* missing(Effect.all([writeIf("before the load"), read, writeIf("after the load")]))
              const isExcused = declared === "nothing" ? means !== "nothing" : means === "tables: false"
              const lacking = declared === "nothing" ? "todos, users" : declared === "both tables" ? "" : "users"
              expect([name, found]).toEqual([name, isExcused ? "" : lacking])
            }
          }
        }
      })
    )

    test(
      "a later test loads an entry again only if its store is also invalidated by hand",
      Effect.gen(function* () {
        const inner = load(Outbox.reads(users.all), ofUsers)
        const ways = {
          declared: (read: Read) => read(Outbox.reads(users.where({ id: 1 }))),
          inherited: (read: Read) => read(inner),
          "of a tenant": (read: Read) => GhostDB.withNamespace(read(Outbox.reads(users.all)), "acme")
        }
        for (const [means, { inLoad = Effect.void, own, write }] of Object.entries<Means>(allMeans)) {
          for (const [way, wrap] of Object.entries(ways)) {
            tenants.exist = false
            let loads = 0
            const [store, count] = [storeOf(own), Effect.sync(() => void loads++)]
            const read: Read = (declare) => store.getOrElse("1", Effect.as(Effect.all([count, inLoad, declare]), "a"))
            const reports = [yield* reportOf(Effect.all([wrap(read), write?.(store) ?? Effect.void]))]
            reports.push(yield* reportOf(Effect.void))
            yield* GhostDB.flush
            expect([means, way, ...reports, loads]).toEqual([means, way, "", "", means === "nothing" ? 2 : 4])
          }
        }
      })
    )

    test(
      "entries of declared tables cost a suite one more load each, and crowd out no entry that is invalidated by hand",
      Effect.gen(function* () {
        let [loads, colour] = [0, "red"]
        const counted = Effect.sync(() => loads++)
        const read = load(counted, Outbox.reads(users.where({ id: 1 })))
        yield* Effect.all([
          read,
          reportOf(
            storeOf().getOrElse(
              "colour",
              Effect.sync(() => colour)
            )
          )
        ])
        loads = 0
        for (const reads of [60, 5, 0, 5]) expect(yield* reportOf(Effect.replicateEffect(read, reads))).toBe("")
        expect(loads).toBe(2 * 70)
        expect(yield* reportOf(Effect.sync(() => (colour = "blue")))).toContain(":colour")
      })
    )

    test(
      "a wrong id leaves no entry behind after a write",
      Effect.gen(function* () {
        const renaming = (id: number) =>
          Effect.andThen(
            texts.getOrElse(`${id}`, Effect.andThen(Outbox.reads(users.where({ id })), ofUsers)),
            run("update users set name = name || '!'")
          )
        expect(yield* reportOf(renaming(1))).toBe("")
        expect(yield* reportOf(renaming(2))).toBe("")
      })
    )

    test(
      "asking leaves no lock, warns of a query that it cannot plan, and fails the read if no test runs",
      Effect.gen(function* () {
        expect(yield* missing(load(readsTodos, query("select pg_advisory_lock(1)::text")))).toBe("")
        expect(yield* value("select pg_advisory_unlock(1)")).toBe("true")
        expect(yield* value("select count(*) from pg_locks where locktype = 'advisory'")).toBe("0")

        const { layer: logger, lines } = recorder()
        const temporary = Effect.andThen(run("select * from t"), run("drop table t"))
        yield* run("create table t (id int)")
        const read = storeOf().getOrElse("1", Effect.as(Effect.andThen(readsTodos, temporary), "none"))
        expect(yield* missing(Effect.provide(read, logger))).toBe("")
        expect(lines).toMatchObject([
          {
            text: expect.stringContaining("cannot tell"),
            annotations: { reason: expect.stringContaining("not exist") }
          }
        ])

        expect(defectOf(yield* Effect.exit(load(ofUsers)))).toContain("reads the table users")
      })
    )

    test(
      "the warning of a query that fails quotes none of its values",
      Effect.gen(function* () {
        const { layer: logger, lines } = recorder()
        for (const failing of [
          query("select 'hush'::uuid"),
          query("select $1::text::int", "hush"),
          query("select 1 'hush'")
        ]) {
          const read = storeOf().getOrElse("1", Effect.as(Effect.andThen(readsTodos, Effect.ignore(failing)), "none"))
          expect(yield* missing(Effect.provide(read, logger))).toBe("")
        }
        expect(JSON.stringify(lines)).toContain("cannot tell")
        expect(JSON.stringify(lines)).not.toContain("hush")
      })
    )

    it.effect("a test that builds its own layers is checked before they close, with its last write applied", () =>
      Effect.gen(function* () {
        yield* run(Outbox.migration([users]), "insert into users values (1, 'Ann')")
        const narrow = storeOf({ audit: { tables: false } })
        const App = Layer.provideMerge(Outbox.layer([users], noPolls), GhostDB.audited(GhostDBTest))
        const renaming = (id: number) =>
          Effect.provide(
            Effect.andThen(
              narrow.getOrElse("1", Effect.andThen(Outbox.reads(users.where({ id })), ofUsers)),
              run("update users set name = name || '!'")
            ),
            App
          )
        expect(yield* reportOf(renaming(1))).toBe("")
        expect(yield* reportOf(renaming(2))).toContain("at the end of the test")
        expect(yield* missing(Effect.provide(load(ofUsers), App))).toBe("users")
      }).pipe(isolated())
    )

    it.effect("with two outboxes in either order, the one that has a load's tables reports them, and none warns", () =>
      Effect.gen(function* () {
        const { layer: logger, lines } = recorder()
        yield* Effect.all([switchOn, run(...schema, "create database elsewhere")])
        const elsewhere = Effect.provideService(SqlClient.SqlClient, yield* connect(yield* Server, "elsewhere"))
        yield* elsewhere(run("create table users (id int)"))
        const outboxes = [start([users, todos]), elsewhere(start([rule]))]
        for (const order of [outboxes, outboxes.toReversed()]) {
          const found = Effect.all([missing(load(joined)), missing(load(readsTodos, joined))])
          const test = Effect.andThen(Effect.all(order), Effect.provide(found, logger))
          expect(yield* Effect.scoped(test)).toEqual(["todos, users", "users"])
        }
        expect(lines).toEqual([])
      }).pipe(isolated())
    )

    it.effect("a client that is not audited raises no alarm", () =>
      Effect.gen(function* () {
        yield* setUp
        expect(yield* missing(load(ofUsers))).toBe("")
      }).pipe(isolated())
    )
  })
})
