/** On an audited layer, a `where` that lacks rows of its load's queries fails the test, and a right one never does. */

import { describe, expect, layer } from "@effect/vitest"
import { Effect, Latch, Layer, Request } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, Resolver } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Replay from "../../src/tables/audit/Replay.ts"
import * as RowsRead from "../../src/tables/audit/RowsRead.ts"
import * as Pool from "../../src/tables/connection/Pool.ts"
import * as Postgres from "../support/postgres.ts"
import * as Requests from "../support/Requests.ts"
import * as Drivers from "./drivers/support.ts"
import { inTransaction, isolated, run, serverLayer, session, startIdle, track } from "./support.ts"
import { findingOf, load, meetsTable, patience, reportOf, storeOf, withDriver } from "./whereAudits.ts"
import { kinds, people, type Row, type Statement, schema, secret, tables, todos } from "./wheres.ts"

const query = (...[text, ...parameters]: Statement) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) => sql.unsafe<Row>(text, parameters))

const switchOn = Effect.flatMap(GhostDB, (db) => Layer.build(GhostDB.audited(Layer.succeed(GhostDB, db))))

const ofOrg = (org_id: number) => query("select * from todos where org_id = $1", org_id)
const readsOrg = (org_id: number) => Outbox.reads(todos.where({ org_id }))
const ofIds = (ids: ReadonlyArray<number>) => query(`select id from todos where id in (${ids.join()})`)

/** The first todo of an organisation with its author, who is named after the query. `meanwhile` runs in between. */
const firstTodo = <E, R>(meanwhile: Effect.Effect<unknown, E, R>) =>
  Effect.gen(function* () {
    yield* readsOrg(7)
    const rows = yield* query(
      "select author, name from todos join people on people.id = author where org_id = 7 order by todos.id limit 1"
    )
    yield* meanwhile
    yield* Outbox.reads(people.where({ id: rows.map(({ author }) => author ?? null) }))
  })

describe.skipIf(!Postgres.isInstalled)("the rows of a load", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    type Test = Parameters<ReturnType<typeof isolated>>[0]
    // With one connection, a question that waited for the load's own would never be answered.
    const test = (title: string, body: Test) =>
      it.effect(
        title,
        () =>
          isolated({ pool: { maxConnections: 1 } })(
            Effect.all([switchOn, run(...schema.split(/;\n/)), track, startIdle(tables), body])
          ),
        patience
      )

    test(
      "kinds of query and kinds of mistake, on Effect's SqlClient",
      meetsTable((statements) =>
        Effect.map(inTransaction(Effect.forEach(statements, (one) => query(...one))), (all) => all.at(-1) ?? [])
      )
    )

    test(
      "the report says what to do, and tables: false turns it off",
      Effect.gen(function* () {
        const wrong = Effect.as(Effect.andThen(readsOrg(8), ofOrg(7)), "value")
        expect(yield* reportOf(storeOf().getOrElse(1, wrong))).toMatch(
          /GhostDB audit: a load of the store "store \d+" reads rows of the table todos .*filters by.*tables: false/
        )
        expect(yield* reportOf(storeOf({ audit: { tables: false } }).getOrElse(1, wrong))).toBe("")
        expect(yield* findingOf(GhostDB.withNamespace(storeOf().getOrElse(1, wrong), "acme"))).toBe("todos: org_id")
        expect(yield* findingOf(Effect.ignore(load(wrong, Effect.fail("too early"))))).toBe("")
      })
    )

    test(
      "rows that change between a load and its check raise no alarm",
      Effect.gen(function* () {
        const other = yield* session()
        const changes = [
          "insert into todos (id, org_id, author) select min(id) - 1, 7, 1 + count(*) % 30 from todos",
          "update todos set author = 1 + author % 30",
          "delete from todos where id = (select min(id) from todos where org_id = 7)"
        ]
        for (const change of changes) {
          const write = other(run(change))
          expect([change, yield* findingOf(load(firstTodo(yield* Effect.cached(write))))]).toEqual([change, ""])
          expect([change, yield* findingOf(load(firstTodo(write)))]).toEqual([change, ""])
        }
      })
    )

    test(
      "nor do rows of a transaction that the audit cannot see",
      Effect.gen(function* () {
        const other = yield* session()
        yield* other(run("begin", "update todos set author = 1"))
        expect(yield* findingOf(load(other(firstTodo(Effect.void))))).toBe("")
        yield* other(run("rollback"))
      })
    )

    test(
      "nor does a policy that shows the application's sessions other rows",
      Effect.gen(function* () {
        const other = yield* session()
        yield* other(run("set role tenant", "set app.org = 7"))
        const { right, statements } = kinds["a policy, after set role"]!
        const read = load(Outbox.reads(...right!([])), other(query(...statements.at(-1)!)))
        expect(yield* findingOf(read)).toBe("")
        // Now the policy applies to the layer's only connection too, where it shows the rows of another tenant.
        yield* run("grant usage on schema archive to tenant", "set role tenant", "set app.org = 8")
        expect(yield* findingOf(read)).toBe("")
      })
    )

    test(
      "nor does a limit that has taken other rows by another plan",
      Effect.gen(function* () {
        const other = yield* session()
        yield* other(run("set enable_hashjoin = off", "set enable_nestloop = off"))
        const some = query("select author, name from todos join people on people.id = author where org_id = 7 limit 2")
        expect(yield* other(some)).not.toEqual(yield* some)
        const read = Effect.flatMap(other(some), (rows) =>
          Outbox.reads(people.where({ id: rows.map(({ author }) => author ?? null) }))
        )
        expect(yield* findingOf(load(readsOrg(7), read))).toBe("")
      })
    )

    test(
      "nor does a time zone that only the application's sessions have",
      Effect.gen(function* () {
        const other = yield* session()
        yield* run(
          "alter table todos add at timestamptz",
          "update todos set at = '2020-01-01 20:00Z'::timestamptz + id * interval '12 hours'"
        )
        yield* other(run("set timezone = 'Asia/Tokyo'"))
        const from = "select author, name, at from todos left join people on people.id = author where org_id = 7"
        const ofDay = Effect.flatMap(other(query(`${from} and at::date = $1`, "2020-01-04")), (rows) =>
          Outbox.reads(people.where({ id: rows.map(({ author }) => author ?? null) }))
        )
        expect(yield* findingOf(load(readsOrg(7), ofDay))).toBe("")
        expect(yield* findingOf(load(readsOrg(7), Outbox.reads(people.where({ id: 0 })), query(from)))).toBe(
          "people: id"
        )
      })
    )

    test(
      "nor does a list that the load changes after its query",
      Effect.gen(function* () {
        const read = Effect.suspend(() => {
          const ids = [2, 3]
          const sent = query("select id from todos where id = any($1::int[])", ids as never)
          return Effect.all([Outbox.reads(todos.where({ id: ids })), sent, Effect.sync(() => ids.push(4))])
        })
        expect(yield* findingOf(load(read))).toBe("")
      })
    )

    test(
      "nor do rows that tags may stand for",
      Effect.gen(function* () {
        const both = Effect.as(Effect.all([readsOrg(7), ofOrg(7), ofOrg(8)]), "value")
        expect(yield* findingOf(load(GhostDB.dependsOn(["org:8"]), both))).toBe("")
        expect(yield* findingOf(storeOf({ tags: ["org:8"] }).getOrElse(1, both))).toBe("")
        expect(yield* findingOf(storeOf({ clearable: true }).getOrElse(1, both))).toBe("todos: org_id")
      })
    )

    for (const style of ["ISO, DMY", "SQL, MDY", "SQL, DMY", "German", "Postgres, MDY", "Postgres, DMY"]) {
      test(
        `rows with timestamps are checked under the DateStyle ${style}`,
        Effect.gen(function* () {
          const list = "'{2020-01-01 20:00Z, 0001-01-01 00:00Z, 9999-12-31 23:59Z}'::timestamptz[]"
          const read = query(`select id, now()::text, ${list}::text, to_json(${list}) from todos where org_id = 7`)
          for (const zone of ["Europe/Berlin", "+05:30"]) {
            yield* run(`set datestyle = '${style}'`, `set timezone = '${zone}'`)
            expect([zone, yield* findingOf(load(readsOrg(7), read))]).toEqual([zone, ""])
            expect([zone, yield* findingOf(load(readsOrg(8), read))]).toEqual([zone, "todos: org_id"])
          }
        })
      )
    }

    test(
      "a load answers for its own statements, with the rows that it inherits",
      Effect.gen(function* () {
        const inner = (org_id: number) => load(readsOrg(org_id), ofOrg(7))
        expect(yield* findingOf(load(inner(7), readsOrg(8), ofOrg(8)))).toBe("")
        expect(yield* findingOf(load(inner(7), readsOrg(8), ofOrg(7)))).toBe("")
        expect(yield* findingOf(load(readsOrg(7), inner(8)))).toBe("todos: org_id")
        const both = Effect.all([load(readsOrg(8), ofOrg(7)), load(readsOrg(8), ofOrg(8))], { concurrency: 2 })
        expect(yield* findingOf(both)).toBe("todos: org_id")
      })
    )

    test(
      "a batch's statement is judged by the rows of all its loads, and a right one does not run again",
      Effect.gen(function* () {
        const sql = yield* SqlClient.SqlClient
        interface Todo extends Request.Request<string> {
          readonly _tag: "Todo"
          readonly id: number
        }
        let batches = 0
        const resolver = Requests.makeBatched((requests: ReadonlyArray<Todo>) =>
          Effect.gen(function* () {
            batches++
            yield* Effect.orDie(Effect.provideService(ofIds(requests.map(({ id }) => id)), SqlClient.SqlClient, sql))
            yield* Effect.forEach(requests, (request) => Requests.succeed(request, "value"), { discard: true })
          })
        )
        const forAll = Resolver.forCallers(resolver)
        const ways = {
          resolver: (shift: number) =>
            Effect.forEach(
              [2, 3],
              (id) =>
                load(
                  Outbox.reads(todos.where({ id: id + shift })),
                  Effect.request(Request.tagged<Todo>("Todo")({ id }), forAll)
                ),
              { concurrency: "unbounded" }
            ),
          getOrElseMany: (shift: number) =>
            storeOf().getOrElseMany([2, 3], (ids) =>
              Effect.as(
                Effect.andThen(Outbox.reads(todos.where({ id: ids.map((id) => id + shift) })), ofIds(ids)),
                ids.map((id) => [id, "value"] as const)
              )
            )
        }
        for (const [way, read] of Object.entries(ways)) {
          const test = (shift: number): Effect.Effect<unknown, unknown, GhostDB | SqlClient.SqlClient> => read(shift)
          expect([way, yield* findingOf(test(0))]).toEqual([way, ""])
          if (way === "resolver") expect(batches).toBeLessThanOrEqual(2)
          expect([way, yield* findingOf(test(5))]).toEqual([way, "todos: id"])
        }
      })
    )

    it.effect("a query that a DataLoader sends for several loads raises no alarm", () =>
      withDriver(Drivers.drivers["a Pool of pg"], (pool) =>
        Effect.gen(function* () {
          const [asked, sent]: [Array<number>, Array<number>] = [[], []]
          const isFull = yield* Latch.make()
          let batch: Promise<unknown> | undefined
          const send = async () => {
            await Effect.runPromise(isFull.await)
            batch = undefined
            sent.push(asked.length)
            await pool.query("select id from todos where id = any ($1)", [asked.splice(0)])
          }
          const ask = (id: number) => {
            if (asked.push(id) === 2) Effect.runSync(isFull.open)
            batch ??= send()
            return batch
          }
          const read = (id: number) =>
            load(
              Outbox.reads(todos.where({ id })),
              Drivers.promised(() => ask(id))
            )
          expect(yield* findingOf(Effect.forEach([2, 3], read, { concurrency: 2 }))).toBe("")
          expect(sent).toEqual([2, 1])
        })
      )
    )

    test(
      "a join whose row comes later is outdated unless it names the referring column",
      Effect.gen(function* () {
        yield* run("alter table todos drop constraint todos_author_fkey")
        const namesAfterInsert = (author: number, keys: "people.id" | "author") =>
          Effect.gen(function* () {
            const read = storeOf().getOrElse(
              1,
              Effect.gen(function* () {
                yield* readsOrg(author)
                const rows = yield* query(
                  `select ${keys} as key, name from todos left join people on people.id = author where org_id = $1`,
                  author
                )
                yield* Outbox.reads(people.where({ id: rows.map(({ key }) => key ?? null) }))
                return rows.map(({ name }) => name).join()
              })
            )
            yield* inTransaction(run(`insert into todos values (${author}, ${author}, ${author})`))
            yield* Effect.all([read, read])
            yield* inTransaction(run(`insert into people values (${author}, 'late')`))
            return yield* read
          })
        expect(yield* GhostDB.auditAll(namesAfterInsert(100, "author"))).toBe("late")
        yield* GhostDB.flush
        expect(yield* reportOf(namesAfterInsert(101, "people.id"))).toContain("outdated entry")
      })
    )

    it.effect("a right load costs four statements and one for each query, on one connection, and shows no secret", () =>
      Effect.gen(function* () {
        yield* run(...schema.split(/;\n/))
        const texts: Array<string> = []
        let [held, mostHeld] = [0, 0]
        const hold = Effect.acquireRelease(
          Effect.sync(() => (mostHeld = Math.max(mostHeld, ++held))),
          () => Effect.sync(() => held--)
        )
        const pool = Effect.andThen(hold, Pool.ofClient(yield* SqlClient.SqlClient))
        const counted: Pool.Pool = Effect.map(pool, ({ abandon, run }) => ({
          abandon,
          run: <Row>(...query: Parameters<typeof run>) =>
            Effect.andThen(
              Effect.sync(() => texts.push(query[0])),
              run<Row>(...query)
            )
        }))
        const ask = RowsRead.make(Replay.make(counted), tables)
        const costOf = (kind: string) =>
          Effect.gen(function* () {
            const { right, statements } = kinds[kind]!
            const told = new Set(["org_id integer", "token secret"])
            const sent = statements.map(([text, ...parameters]) => ({ text, parameters }))
            const before = texts.length
            const tags = right!([]).flatMap(({ tagsFor }) => tagsFor(told))
            expect(yield* ask(sent, tags)).toBeUndefined()
            return texts.length - before
          })
        const costs = ["a secret", "one text with other parameters", "a where beside all"].map(costOf)
        expect(yield* Effect.all(costs)).toEqual([5, 6, 0])
        yield* Effect.all(costs, { concurrency: "unbounded" })
        expect(mostHeld).toBe(1)
        expect(texts.join()).not.toContain(secret)
      }).pipe(isolated())
    )
  })
})
