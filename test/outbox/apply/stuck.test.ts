/** A process that knows of stuck records misses their tables: from when, until when, and when not. */

import { describe, expect, layer } from "@effect/vitest"
import { Context, Effect, Fiber, Latch, Layer, Schema, Stream } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, NearCache, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import * as Programs from "../../redis/programs.ts"
import * as Servers from "../../redis/servers.ts"
import { patient } from "../../support/patient.ts"
import * as Postgres from "../../support/postgres.ts"
import { poll } from "../../support/until.ts"
import * as Drivers from "../../tables/driver/support.ts"
import { load, logOf } from "../readers.ts"
import {
  connect,
  drained,
  inTransaction,
  intercepted,
  isolated,
  isStarted,
  metric,
  notes,
  ofUsers,
  run,
  Server,
  serverLayer,
  session,
  startIdle,
  value,
  withSingleWrites
} from "../support.ts"
import { setLimits } from "../timeLimits.ts"

const users = Outbox.table("users", { id: "integer" })
const teams = Outbox.table("teams")
const tables = [users, teams]

const store = GhostDB.store("reader", Schema.Number, { ttl: "1 hour", readTimeout: "1 minute" })

const readers = { first: users.where({ id: 1 }), second: users.where({ id: 2 }), all: users.all, teams: teams.all }

/** For each reader, "hit" or the reason of its miss. */
const outcomes = Effect.map(
  Effect.forEach(Object.entries(readers), ([name, rows]) =>
    Effect.map(store.lookup(name, load(rows)), ({ outcome, reason }) => [name, reason ?? outcome] as const)
  ),
  (all) => Object.fromEntries(all)
)

const hits = { first: "hit", second: "hit", all: "hit", teams: "hit" }
const usersStuck = { first: "unapplied", second: "unapplied", all: "unapplied", teams: "hit" }
const allStuck = { ...usersStuck, teams: "unapplied" }

const becomes = (wanted: object) => poll(outcomes, (got) => JSON.stringify(got) === JSON.stringify(wanted))

/** Waits until no table is hidden. Only the readers of the first user may have lost their entries. */
const expectRecovery = Effect.gen(function* () {
  yield* isStarted
  expect(yield* outcomes).toEqual({ ...hits, first: "invalidated", all: "invalidated" })
  yield* becomes(hits)
})

const rename = "update users set name = name || 'x' where id = 1"

const migrate = run(
  "create table teams (id int)",
  "insert into users (id) values (1), (2), (3)",
  Outbox.migration(tables),
  `delete from ${notes}`
)

const url = Effect.zipWith(Server, value("current_database()"), ({ url }, name) => url.replace(/postgres$/, name))

const onPg = Effect.map(
  Effect.flatMap(url, (url) => Drivers.pgPool(url)),
  (pool) => Drivers.libraries["a Pool of pg"].Drizzle!(Outbox.driver(pool))
)
const onPostgresJs = Effect.map(
  Effect.flatMap(url, (url) => Drivers.postgresJs(url)),
  (sql) => Drivers.libraries["postgres.js"].templates!(Outbox.driver(sql))
)

const alone = (library: typeof onPg) => (text: string) =>
  Effect.flatMap(library, (db) => Effect.tryPromise(() => db.run(text)))
const together = (library: typeof onPg) => (text: string) =>
  Effect.flatMap(library, (db) => Effect.tryPromise(() => db.transaction((tx) => tx.run(text))))

type Way = (text: string) => Effect.Effect<unknown, unknown, Effect.Services<typeof onPg>>

const ways: Record<string, Way> = {
  "a single write": (text) => withSingleWrites(run(text)),
  "a stream": (text) =>
    withSingleWrites(
      Effect.flatMap(SqlClient.SqlClient, (sql) => Stream.runDrain(sql.unsafe(`${text} returning id`).stream))
    ),
  "a tracked transaction": (text) => withSingleWrites(inTransaction(run(text))),
  "a transaction with too many notes for their list": (text) =>
    withSingleWrites(inTransaction(run(`do $$ begin for i in 1..600 loop ${text}; end loop; end $$`))),
  "a library's transaction": (text) => Transactions.around(run(text)),
  "a statement on pg": alone(onPg),
  "a transaction on pg": together(onPg),
  "a statement on postgres.js": alone(onPostgresJs),
  "a transaction on postgres.js": together(onPostgresJs)
}

/** Runs a test behind a consistent near cache on a Redis, which refuses writes when it is told to. */
const onRedis = <A, E, R>(test: (refuse: (isOn: boolean) => Effect.Effect<unknown>) => Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const server = yield* Servers.start(yield* Servers.freePort)
    const near = NearCache.layer({ capacity: 100, consistent: true })
    const cache = yield* Layer.build(Layer.provide(near, Redis.layer({ ...patient, url: Servers.urlOf(server) })))
    // The client would retry a temporary refusal for its whole `attemptTimeout`, so the server withdraws a right.
    const refuse = (isOn: boolean) => Servers.call(server, "acl", "setuser", "default", isOn ? "-@write" : "+@write")
    yield* migrate
    return yield* Effect.provideService(test(refuse), GhostDB, Context.get(cache, GhostDB))
  })

/** Makes a pool for a layer, which loses its connections and its login when it is told to. */
const layerPool = Effect.gen(function* () {
  const role = `layer_of_${yield* value("current_database()")}`
  yield* Effect.andThen(migrate, run(`create role ${role} superuser login`))
  const sessions = `from pg_stat_activity where usename = '${role}'`
  const endSessions = value(`select count(pg_terminate_backend(pid)) ${sessions}`)
  return {
    driver: yield* Drivers.pgPool((yield* url).replace("postgres@", `${role}@`)),
    lockOut: Effect.andThen(
      run(`alter role ${role} nologin`),
      poll(endSessions, (ended) => ended === "0")
    ),
    admit: run(`alter role ${role} login`)
  }
})

/** Commits a statement whose records no process takes, as if they were far back in a backlog. */
const leftWaiting = (text: string) =>
  inTransaction(run(text, `update ${notes} set due = 'infinity' where xid = txid_current()`))

/** Waits until so many more of the layer's queries have failed. */
const failures = (count: number) =>
  Effect.flatMap(metric("errors"), (before) => poll(metric("errors"), (now) => now >= before + count))

describe.skipIf(!Postgres.isInstalled || !Programs.isInstalled)("with PostgreSQL and Redis", () =>
  layer(serverLayer, { excludeTestServices: true })("stuck notes", (it) => {
    // This comes first, since the replica copies the databases of all earlier tests.
    it.effect("end when they were applied once, although they stay for a replica", () =>
      onRedis((refuse) =>
        Effect.gen(function* () {
          const onReplica = yield* session(yield* Postgres.replicaOf(yield* Server))
          yield* onReplica(run("select pg_wal_replay_pause()::text"))
          yield* Layer.build(Outbox.layer(tables, { replicas: [onReplica.sql] }))
          for (const write of [ways["a single write"]!, ways["a tracked transaction"]!]) {
            yield* Effect.all([becomes(hits), refuse(true), write(rename)])
            expect(yield* outcomes).toEqual(usersStuck)
            yield* Effect.andThen(refuse(false), expectRecovery)
          }
          expect(yield* value(`select count(*) from ${notes}`)).toBe("2")
        })
      ).pipe(isolated())
    )

    for (const [way, write] of Object.entries(ways)) {
      it.effect(`hide only their table after ${way} that the cache refuses`, () =>
        onRedis((refuse) =>
          Effect.gen(function* () {
            yield* Effect.all([Drivers.startIdle({}, tables), becomes(hits), refuse(true), write(rename)])
            expect(yield* outcomes).toEqual(usersStuck)
            yield* Effect.all([refuse(false), Outbox.awaitApplied])
            expect(yield* outcomes).toEqual({ ...hits, first: "invalidated", all: "invalidated" })
          })
        ).pipe(isolated())
      )

      it.effect(`hide all tables after ${way} while the layer is locked out, unless it has failed`, () =>
        Effect.gen(function* () {
          const { admit, driver, lockOut } = yield* layerPool
          yield* Effect.all([Layer.build(Outbox.layer(tables, { driver })), becomes(hits), lockOut, failures(1)])
          yield* Effect.flip(write("update users set id = 2 where id = 1"))
          yield* Effect.flip(Outbox.awaitApplied)
          expect(yield* outcomes).toEqual(hits)
          yield* write(rename)
          expect(yield* outcomes).toEqual(allStuck)
          yield* Effect.andThen(admit, expectRecovery)
        }).pipe(isolated())
      )
    }

    it.effect("of another program hide their table once the cache refuses a poll, and the log says so", () =>
      onRedis((refuse) =>
        Effect.gen(function* () {
          const started = Effect.andThen(Layer.build(Outbox.layer(tables)), becomes(hits))
          const incident = Effect.all([refuse(true), run(rename), becomes(usersStuck), refuse(false)])
          const log = yield* logOf(Effect.all([started, incident, expectRecovery]))
          expect(log).toMatch(/invalidations for the table "users" are stuck/)
        })
      ).pipe(isolated())
    )

    it.effect("that another process has leased hide their table if the writer's other records are refused", () =>
      onRedis((refuse) =>
        Effect.gen(function* () {
          yield* Effect.all([Drivers.startIdle({}, tables), becomes(hits), refuse(true)])
          yield* Transactions.around(Effect.andThen(leftWaiting("insert into teams values (1)"), run(rename)))
          expect(yield* outcomes).toEqual(allStuck)
        })
      ).pipe(isolated())
    )

    it.effect("that another process has postponed hide their table, also beside one that it has applied", () =>
      onRedis((refuse) =>
        Effect.gen(function* () {
          const postponed = (replicas: string) =>
            run(
              "insert into teams values (1)",
              `update ${notes} set due = 'infinity', postponed = xid, replicas = ${replicas} where xid = txid_current()`
            ).pipe(inTransaction)
          yield* Effect.all([Drivers.startIdle({}, tables), becomes(hits), refuse(true)])
          yield* Transactions.around(Effect.all([postponed("''"), postponed("null"), run(rename)]))
          expect(yield* outcomes).toEqual(allStuck)
        })
      ).pipe(isolated())
    )

    it.effect("hide their table when a writer gives way to a queued caller", () =>
      Effect.gen(function* () {
        const { driver } = yield* layerPool
        const db = Drivers.libraries["a Pool of pg"].Drizzle!(
          Outbox.driver(yield* Drivers.pgPool(yield* url, { max: 1 }))
        )
        yield* Effect.all([Layer.build(Outbox.layer(tables, { driver })), becomes(hits)])
        yield* setLimits({ stall: 150 })
        const held = yield* Drivers.promised(() => Promise.all([driver.connect(), driver.connect()]))
        yield* Drivers.promised(() => Promise.all([db.transaction((tx) => tx.run(rename)), db.run("select")]))
        const meanwhile = yield* outcomes
        for (const client of held) client.release()
        expect(meanwhile).toEqual(allStuck)
        yield* expectRecovery
      }).pipe(isolated())
    )

    for (const [end, statement] of Object.entries({
      "are gone": `delete from ${notes}`,
      "are set aside": `update ${notes} set error = 'refused'`
    })) {
      it.effect(`end when they ${end}, whatever earlier and later records wait`, () =>
        Effect.gen(function* () {
          const { admit, driver, lockOut } = yield* layerPool
          const [earlier, later] = ["insert into teams values (1)", "update users set name = 'x' where id = 3"]
          yield* Effect.all([Drivers.startIdle({ driver }, tables), becomes(hits)])
          yield* Effect.all([leftWaiting(earlier), leftWaiting(later)])
          // This wait shows the layer that those transactions have ended. Their records are out of its sight meanwhile.
          yield* Effect.all([run(`update ${notes} set error = ''`), Outbox.awaitApplied])
          yield* run(`update ${notes} set error = null`)

          yield* Effect.all([lockOut, Transactions.around(leftWaiting(rename)), admit, becomes(usersStuck)])
          const xid = yield* value(`select max(xid) from ${notes}`)
          yield* Effect.all([leftWaiting(later), run(`${statement} where xid = ${xid}`), isStarted])
          expect(yield* outcomes).toEqual(hits)
        }).pipe(isolated())
      )
    }

    it.effect("are none if a writer has applied them, and then loses the database", () =>
      Effect.gen(function* () {
        const { driver, lockOut } = yield* layerPool
        const rule = ofUsers(
          "users",
          yield* intercepted(Effect.orDie(Effect.provide(lockOut, yield* Effect.context<SqlClient.SqlClient>())))
        )
        yield* Effect.all([
          run(Outbox.migration([rule])),
          Drivers.startIdle({ driver }, [...tables, rule]),
          becomes(hits)
        ])
        yield* withSingleWrites(run(rename))
        expect(yield* value(`select count(*) from ${notes}`)).toBe("2")
        expect(yield* outcomes).toEqual({ ...hits, first: "invalidated", all: "invalidated" })
      }).pipe(isolated())
    )

    it.effect("are none after a write to another database, which has its own layer", () =>
      Effect.gen(function* () {
        const { driver, lockOut } = yield* layerPool
        yield* Effect.all([Drivers.startIdle({ driver }, tables), becomes(hits), lockOut, run("create database other")])
        const insert = run("insert into orders values (1)")
        yield* Effect.all([
          run("create table orders (id int)"),
          startIdle([Outbox.table("orders")]),
          withSingleWrites(Effect.all([insert, inTransaction(insert)]))
        ]).pipe(Effect.provideService(SqlClient.SqlClient, yield* connect(yield* Server, "other")))
        expect(yield* outcomes).toEqual(hits)
      }).pipe(isolated())
    )

    it.effect("do not let a caller share a load from before their write", () =>
      Effect.gen(function* () {
        const { driver, lockOut } = yield* layerPool
        yield* Effect.all([Drivers.startIdle({ driver }, tables), drained, lockOut])
        const length = Effect.map(value("select length(name) from users where id = 1"), Number)
        const query = Effect.andThen(Outbox.reads(readers.first), length)
        const [hasRead, mayEnd] = [yield* Latch.make(), yield* Latch.make()]
        yield* Effect.forkChild(
          store.getOrElse(
            "slow",
            Effect.tap(query, () => Effect.andThen(hasRead.open, mayEnd.await))
          )
        )
        yield* Effect.andThen(hasRead.await, withSingleWrites(run(rename)))
        const late = yield* Effect.forkChild(store.getOrElse("slow", query))
        yield* Effect.andThen(failures(1), mayEnd.open)
        expect(yield* Fiber.join(late)).toBe(1)
      }).pipe(isolated())
    )
  })
)
