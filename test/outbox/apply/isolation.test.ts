/** A write costs the same whatever isolation level the sessions have by default, and the sessions keep that level. */

import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import type { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Cursor from "../../../src/outbox/apply/Cursor.ts"
import * as Records from "../../../src/outbox/apply/Records.ts"
import * as Installation from "../../../src/outbox/check/Installation.ts"
import * as Pool from "../../../src/tables/connection/Pool.ts"
import * as Session from "../../../src/tables/connection/Session.ts"
import * as CountingProxy from "../../support/CountingProxy.ts"
import * as PgBouncer from "../../support/pgBouncer.ts"
import * as Postgres from "../../support/postgres.ts"
import { exec, pgPool, postgresJs, promised, startIdle as startOnDriver } from "../../tables/driver/support.ts"
import {
  cached,
  count,
  drained,
  fill,
  hasSessions,
  inTransaction,
  isolated,
  leaveOpen,
  notes,
  ofUsers,
  run,
  Server,
  serverLayer,
  session,
  startIdle,
  track,
  users,
  value,
  withSingleWrites
} from "../support.ts"

const rules = [ofUsers()]

const insert = (id: number) => `insert into users values (${id})`

const ownLevel = "current_setting('default_transaction_isolation')"

/** Gives a level to the test's further sessions. */
const setDefault = (level: string) =>
  Effect.flatMap(value("current_database()"), (name) =>
    run(`alter database ${name} set default_transaction_isolation = '${level}'`)
  )

/** Starts an idle layer on an SQL client with one connection. */
const onClient =
  (waiting: (write: ReturnType<typeof run>) => Effect.Effect<unknown, unknown, SqlClient.SqlClient>) =>
  (server: Postgres.Server) =>
    Effect.gen(function* () {
      const on = yield* session(server)
      yield* on(startIdle(rules))
      return {
        write: (id: number) => on(waiting(run(insert(id)))),
        level: on(value(ownLevel)),
        // An SQL client sends one statement at a time, so only `begin` can give a query another level.
        takesSeveral: false
      }
    })

/** Starts an idle layer on a pool of its own with one connection, beside the application's. */
const onDriver = (connect: typeof pgPool | typeof postgresJs) => (server: Postgres.Server) =>
  Effect.gen(function* () {
    const url = server.url.replace(/postgres$/, yield* value("current_database()"))
    const [own, application] = [yield* connect(url, { max: 1 }), yield* connect(url, { max: 1 })]
    const driver = Outbox.driver(application)
    yield* startOnDriver({ driver: own }, rules)
    const level = Effect.map(
      promised(() => exec(own, `select ${ownLevel} as level`)),
      (result) => (Object(result).rows ?? result)[0].level as string
    )
    return { write: (id: number) => promised(() => exec(driver, insert(id))), level, takesSeveral: true }
  })

/** The ways to write, with their round trips, and how many of those are queries on the table of records. */
const ways = {
  "a single write": [3, 2, onClient(withSingleWrites)],
  "a tracked transaction": [5, 1, onClient((write) => Effect.scoped(Effect.andThen(track, inTransaction(write))))],
  "a write on pg": [3, 2, onDriver(pgPool)],
  "a write on postgres.js": [3, 2, onDriver(postgresJs)]
} as const

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a default isolation level", (it) => {
    for (const [way, [trips, queries, connect]] of Object.entries(ways)) {
      for (const [level, isPooled] of [
        ["read uncommitted", false],
        ["repeatable read", false],
        ["serializable", false],
        ["repeatable read", true],
        ["serializable", true]
      ] as const) {
        const name = `${level}${isPooled ? " behind PgBouncer" : ""} stays, and costs ${way} no needless round trip`
        it.effect.skipIf(isPooled && !PgBouncer.isInstalled)(name, () =>
          Effect.gen(function* () {
            yield* Effect.andThen(run(Outbox.migration(rules)), setDefault(level))
            const server = yield* Server
            const proxy = yield* CountingProxy.before(isPooled ? yield* PgBouncer.before(server) : server)
            const writer = yield* connect(proxy.server)
            const tripsFor = (id: number) =>
              Effect.andThen(fill(users, [id]), proxy.tripsOf(Effect.andThen(writer.write(id), drained)))
            // The first write also connects, and shows the level to the layer.
            yield* tripsFor(1)
            const expected = level === "serializable" && !writer.takesSeveral ? trips + 3 * queries : trips
            assert.deepStrictEqual([yield* tripsFor(2), yield* tripsFor(3)], [expected, expected])
            assert.deepStrictEqual([yield* cached(users, [1, 2, 3]), yield* writer.level], [[], level])
          }).pipe(isolated())
        )
      }
    }

    for (const level of ["repeatable read", "serializable"]) {
      it.effect(`${level} fails no query whose record another process changes meanwhile`, () =>
        Effect.gen(function* () {
          yield* Effect.andThen(run(Outbox.migration(rules)), setDefault(level))
          let failures = 0
          const pool: Pool.Pool = Effect.map(Pool.ofClient((yield* session()).sql), (connection) => ({
            ...connection,
            run: <Row>(text: string, parameters?: ReadonlyArray<unknown>) =>
              Effect.tapError(connection.run<Row>(text, parameters), () => Effect.sync(() => failures++))
          }))
          const installation = yield* Installation.reader(undefined, rules)(Session.withoutTimeout(pool))
          // The query evaluates the stamp after it has taken its snapshot, and before it locks a record.
          const stamp = "pg_advisory_xact_lock_shared(1)::text"
          const { peek, remove } = Records.make(Session.make(pool), installation, stamp, (_, __, ___, sendText) =>
            sendText()
          )
          yield* Effect.andThen(peek(["users"], Cursor.start, undefined, 200), run(insert(1), insert(2)))
          const commit = yield* leaveOpen(
            "select pg_advisory_xact_lock(1)::text",
            `update ${notes} set due = 'infinity' where xid = (select min(xid) from ${notes})`
          )
          const [{ seen, taken }] = yield* Effect.all(
            [
              peek(["users"], Cursor.start, { since: 0, before: undefined, isLeased: true }, 200),
              Effect.andThen(hasSessions("wait_event = 'advisory'"), commit)
            ],
            { concurrency: 2 }
          )
          assert.deepStrictEqual([seen?.length, taken.map(({ rows }) => rows)], [2, [['{"id":"2"}']]])
          // A lock that has ended leaves its `xmax` on the record, which must not keep the record for ever.
          yield* run(`select from ${notes} for update`)
          assert.deepStrictEqual([(yield* remove(taken)).count, yield* count(), failures], [1, 1, 0])
        }).pipe(isolated())
      )
    }
  })
)
