/** The audit of declared tables, for the queries of each library on each driver. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { AsyncResource } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import { Cause, Effect, Exit, Latch, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import {
  drivers,
  exec,
  items,
  type Library,
  migrate,
  owners,
  pairs,
  pgPool,
  promised,
  secondPool,
  startIdle,
  withCache
} from "./support.ts"

const audited = <A, E, R>(test: (log: Array<string>) => Effect.Effect<A, E, R>) =>
  withCache(test, GhostDB.audited(GhostDBTest))

const start = (connect, setUp = secondPool) =>
  Effect.gen(function* () {
    const raw = yield* connect
    yield* migrate(raw)
    yield* startIdle({ driver: yield* setUp(raw) })
    return raw
  })

const load = (name: string, declared: ReadonlyArray<Outbox.Rows>, query: () => PromiseLike<unknown>) =>
  GhostDB.store(name, Schema.String, { ttl: "1 hour" }).getOrElse(
    "key",
    Effect.as(Effect.andThen(Outbox.reads(...declared), promised(query)), "value")
  )

/** The findings of a test, each as a store and its missing table. */
const findings = <E, R>(test: Effect.Effect<unknown, E, R>) =>
  Effect.map(Effect.exit(GhostDB.auditAll(test)), (exit) => {
    const text = Exit.isFailure(exit) ? Cause.pretty(exit.cause) : ""
    const found = Array.from(
      text.matchAll(/store "([^"]+)" reads the tables? (.*?) without/g),
      ([, a, b]) => `${a}: ${b}`
    )
    assert.strictEqual(found.length > 0, text !== "", text)
    return [...new Set(found)].sort()
  })

/** The warnings of the audit, each of which names a store. */
const ofAudit = (log: ReadonlyArray<string>) => log.filter((line) => line.includes('store "'))

const later = () => new Promise((resolve) => setTimeout(resolve, 1))

describe.skipIf(!Postgres.isInstalled)("an audit with Outbox.driver", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("warns once of a store whose query reads the clock, unless its TTL is a function", () =>
      audited((log) =>
        Effect.gen(function* () {
          const db = Outbox.driver(yield* start(drivers["a Pool of pg"]))
          const read = (name, filter, options = {}, key = "key") =>
            GhostDB.store(name, Schema.Number, { ttl: "1 hour", ...options }).getOrElse(
              key,
              Effect.andThen(
                Outbox.reads(items.all),
                promised(async () => (await db.query(`select id from items where ${filter}`)).rowCount)
              )
            )
          const clocks = [
            "now()",
            "pg_catalog.NOW ( )",
            "current_timestamp",
            "CURRENT_DATE",
            "localtimestamp(0)",
            "statement_timestamp()",
            "'today'::date",
            "timestamp 'now'",
            "('2000-01-01'::date < 'now')",
            "age('2000-01-01'::date)",
            "age(least('2000-01-01'::date, '1990-01-01'))"
          ]
          const others = [
            "'now()'",
            "'today'",
            "1 /* now() */",
            `(select a.current_date from (select 1) as a ("current_date"))`,
            "(select 1 as now)",
            "age('2000-01-01'::date, '1990-01-01'::date)"
          ]
          const all = [...clocks, ...others].map((sql) => read(sql.replace(/\W/g, "_"), `${sql} is not null`))
          const byValue = read("by value", "now() is not null", { ttl: () => 60 })
          const again = read("now__", "current_date is not null", {}, "another key")
          assert.isEmpty(yield* findings(Effect.all([...all, byValue, again])))
          assert.deepStrictEqual(
            ofAudit(log).map((line) => /store "(.*?)" reads the clock.*ttl a function/.exec(line)?.[1]),
            clocks.map((sql) => sql.replace(/\W/g, "_"))
          )
        })
      )
    )

    for (const { connect, name, use } of pairs) {
      it.effect(`${name}: it gives each query to its own load, among other loads and fibers of none`, () =>
        audited((log) =>
          Effect.gen(function* () {
            const db: Library = use(Outbox.driver(yield* start(connect)))
            const isShared = /Client of pg|Kysely on PGlite/.test(name)
            const inSteps = (first: string, second: string) => async () => {
              const steps = async (tx: Library) => {
                await tx.run(`select id from ${first}`)
                await later()
                await tx.run(`select count(*)::int from ${second}`)
              }
              await later()
              await (isShared ? steps(db) : db.transaction(steps))
            }
            const all = [
              load("items", [items.all], inSteps("items", "items")),
              load("owners", [owners.all], inSteps("owners", "owners")),
              load("both", [items.all, owners.all], inSteps("items", "owners")),
              load("second", [items.all], inSteps("items", "owners")),
              load("first", [items.all], inSteps("owners", "items")),
              load("none", [], () => db.run("select id from items")),
              ...["items", "owners"].map((table) =>
                Effect.forEach([1, 2, 3], () => Effect.andThen(Effect.yieldNow, promised(inSteps(table, table))))
              )
            ]
            assert.deepStrictEqual(yield* findings(Effect.all(all, { concurrency: "unbounded" })), [
              "first: owners",
              "none: items",
              "second: owners"
            ])
            assert.isEmpty(ofAudit(log))
          })
        )
      )
    }

    it.effect("a fiber that a load has woken is no part of it", () =>
      audited(() =>
        Effect.gen(function* () {
          const pool = Outbox.driver(yield* start(drivers["a Pool of pg"]))
          const [isLoading, hasRead] = [yield* Latch.make(), yield* Latch.make()]
          const query = (table: string) => promised(() => later().then(() => pool.query(`select from ${table}`)))
          const waking = GhostDB.store("waking", Schema.String, { ttl: "1 hour" }).getOrElse(
            "key",
            Effect.as(Effect.all([Outbox.reads(items.all), query("items"), isLoading.open, hasRead.await]), "value")
          )
          const woken = Effect.all([isLoading.await, query("owners"), hasRead.open])
          assert.deepStrictEqual(yield* findings(Effect.all([woken, waking], { concurrency: 2 })), [])
        })
      )
    )

    it.effect("it follows a query that starts when it is awaited, in a resource of its own, as Prisma's does", () =>
      audited((log) =>
        Effect.gen(function* () {
          const pool = Outbox.driver(yield* start(drivers["a Pool of pg"]))
          const lazy = (table: string) => ({
            // biome-ignore lint/suspicious/noThenProperty: it stands for a library's lazy promise
            then: (...parts) =>
              new AsyncResource("query")
                .runInAsyncScope(() => later().then(() => pool.query(`select from ${table}`)))
                .then(...parts)
          })
          const both = load("lazy", [items.all], async () => [await lazy("items"), await lazy("owners")])
          assert.deepStrictEqual([yield* findings(both), ofAudit(log)], [["lazy: owners"], []])
        })
      )
    )

    it.effect("on a pool of pg, it checks templates of postgres.js with fragments, helpers and parameters", () =>
      audited((log) =>
        Effect.gen(function* () {
          const raw = yield* start(drivers["postgres.js"], ({ options: { database, port } }) =>
            pgPool(`postgres://postgres@127.0.0.1:${port}/${database}`)
          )
          const body = "begin return (select id from owners where id = $1); end"
          yield* promised(() =>
            exec(raw, `create function owner(int) returns int stable strict language plpgsql as '${body}'`)
          )
          const sql = Outbox.driver(raw)
          const queries = {
            fragment: () => sql`select 1 from items ${sql`join owners on owner = owners.id`} where items.id = ${1}`,
            name: () => sql`select ${sql("id")} from ${sql("owners")}`,
            list: () => sql`select 1 from owners where id in ${sql([1, 2])} and id > ${0}`,
            called: () => sql`select owner(${1})`.values(),
            listed: () => sql`select owner(id) from items where id in ${sql([1, 2])}`,
            row: () => sql`select ${sql({ a: "x", b: "y" })} from owners`,
            failed: () => sql`select 1 / (id - ${1}) from owners`.catch(() => {}),
            cursor: async () => {
              for await (const _ of sql`select id from owners where id = ${1}`.cursor());
            }
          }
          const all = Object.entries(queries).map(([name, query]) => load(name, [items.all], query))
          const expected = Object.keys(queries).map((name) => `${name}: owners`)
          assert.deepStrictEqual(yield* findings(Effect.all(all)), expected.sort())
          assert.isEmpty(ofAudit(log))
        })
      )
    )

    it.effect("it says so if the driver does not show a query's text", () =>
      audited((log) =>
        Effect.gen(function* () {
          const pool = Outbox.driver(yield* start(drivers["a Pool of pg"], Effect.succeed))
          const client = yield* Effect.acquireRelease(
            promised(() => pool.connect()),
            (client) => Effect.sync(() => client.release())
          )
          yield* promised(() => client.query({ name: "owners", text: "select from owners" }))
          const unknown = load("unknown", [items.all], () => client.query({ name: "owners" }))
          assert.deepStrictEqual(yield* findings(unknown), [])
          assert.match(log.join(), /cannot tell which tables a query of the store "unknown" reads/)
        })
      )
    )

    it.effect("it says so if it has seen no query of a load, unless the load needs none", () =>
      audited((log) =>
        Effect.gen(function* () {
          const raw = yield* start(drivers["a Pool of pg"])
          const seen = load("seen", [items.all], () => Outbox.driver(raw).query("select from items"))
          const loads = [
            load("declared", [items.all], () => raw.query("select from items, owners")),
            load("undeclared", [], () => raw.query("select from items")),
            GhostDB.store("composed", Schema.String, { ttl: "1 hour", inheritTags: true }).getOrElse("key", seen),
            GhostDB.store("constant", Schema.String, { ttl: "1 hour", audit: { tables: false } }).getOrElse(
              "key",
              Effect.succeed("value")
            )
          ]
          assert.deepStrictEqual(yield* findings(Effect.all(loads)), [])
          assert.deepStrictEqual(
            ofAudit(log).map((line) => /seen no query in a load of the store "(\w+)".*Outbox.driver/.exec(line)?.[1]),
            ["declared", "undeclared"]
          )
        })
      )
    )
  })
})
