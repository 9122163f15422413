/** What waiting writers and idle layers ask of the database, in statements, bytes and pages. None may grow unnoticed. */

import { assert, describe, layer } from "@effect/vitest"
import { Clock, Duration, Effect, Latch, Layer } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Names from "../../../src/outbox/declare/Names.ts"
import * as Clocks from "../../support/Clocks.ts"
import * as CountingProxy from "../../support/CountingProxy.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { pgClient, pgPool, promised, startIdle as startOnDriver } from "../../tables/driver/support.ts"
import {
  drained,
  inTransaction,
  isolated,
  isStarted,
  notes,
  run,
  Server,
  serverLayer,
  session,
  startIdle,
  track,
  value,
  withoutPeriods,
  withSingleWrites
} from "../support.ts"

const tables = Array.from({ length: 16 }, (_, at) => Outbox.table(`t${at}`, { id: "integer" }))

const [few, open] = [tables.slice(0, 2), 12]

const update = "update t1 set id = id"

const readsTable = (text: string) => / from |ghostdb_queries_/.test(text)

const urlOn = (server: { readonly url: string }) =>
  Effect.map(value("current_database()"), (database) => server.url.replace(/postgres$/, database))

const create = (some: ReadonlyArray<Outbox.Rule>) =>
  run(
    ...some.map(({ table }) => `create table ${table} as select 1 as id`),
    Outbox.migration(some),
    `alter table ${notes} set (autovacuum_enabled = false)`,
    `delete from ${notes}`
  )

/** Leaves transactions open until the scope closes. A later one ends, so that each snapshot lists them. */
const openTransactions = Effect.gen(function* () {
  const url = yield* urlOn(yield* Server)
  for (let at = 0; at < open; at++) {
    const client = yield* pgClient(url)
    yield* promised(() => client.query("begin; select txid_current()"))
  }
  yield* run("select txid_current()::text")
})

/** Starts an idle layer on one connection to a server. It gives a write that waits, and a way to run statements there that do not. */
const onClient =
  (waiting: (write: ReturnType<typeof run>) => Effect.Effect<unknown, unknown, SqlClient.SqlClient>) =>
  (server: Postgres.Server, rules: ReadonlyArray<Outbox.Rule>) =>
    Effect.gen(function* () {
      const on = yield* session(server)
      yield* on(startIdle(rules))
      const send = (text: string) =>
        Effect.scoped(Effect.flatMap(on.sql.reserve, (connection) => connection.executeUnprepared(text, [], undefined)))
      return { write: on(waiting(run(update))), send }
    })

const onDriver = (server: Postgres.Server, rules: ReadonlyArray<Outbox.Rule>) =>
  Effect.gen(function* () {
    const pool = yield* pgPool(yield* urlOn(server), { max: 1 })
    const driver = Outbox.driver(pool)
    yield* startOnDriver({ driver }, rules)
    return { write: promised(() => driver.query(update)), send: (text: string) => promised(() => pool.query(text)) }
  })

/** The ways to wait, with their round trips. Those of a transaction include the later deletion of its record. */
const ways = {
  singleWrites: [3, onClient(withSingleWrites)],
  "a tracked transaction": [5, onClient((write) => Effect.scoped(Effect.andThen(track, inTransaction(write))))],
  awaitApplied: [3, onClient((write) => Effect.andThen(write, Outbox.awaitApplied))],
  "the drivers' hook": [3, onDriver]
} as const

/** How often the sessions have touched pages of the outbox and of its indexes. `send` makes its session report them. */
const pagesSoFar = (send: (text: string) => Effect.Effect<unknown, unknown>) =>
  Effect.gen(function* () {
    const reported = value("pg_stat_get_tuples_inserted('users'::regclass)")
    const before = yield* reported
    yield* send("insert into users select count(*) from users")
    // Before PostgreSQL 15, a session reports after a statement, at most twice a second.
    const flush = "do 'begin perform pg_stat_force_next_flush(); exception when undefined_function then end'"
    yield* until(Effect.map(Effect.andThen(send(flush), reported), (now) => now !== before))
    const pagesOf = (kind: string) =>
      value(`select ${kind}_blks_hit + ${kind}_blks_read from pg_statio_user_tables where relid = '${notes}'::regclass`)
    return { table: Number(yield* pagesOf("heap")), indexes: Number(yield* pagesOf("idx")) }
  })

/** Starts a layer that polls and checks the catalog only when it is told to, and gives the statements that it sends meanwhile. */
const observed = (rules: ReadonlyArray<Outbox.Rule>) =>
  Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient
    const sent: Array<string> = []
    const reserve = Effect.map(sql.reserve, (connection) => ({
      executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) => {
        sent.push(text + parameters.join())
        return connection.executeUnprepared(text, parameters, undefined)
      }
    }))
    /** A loop's pause, and the effect that lets it take one turn. */
    const paused = Effect.map(Effect.all([Latch.make(), Latch.make()]), ([isResting, mayGo]) => ({
      pause: Effect.all([isResting.open, mayGo.await, mayGo.close]),
      turn: Effect.all([isResting.await, isResting.close, mayGo.open, isResting.await])
    }))
    const [polls, checks, idle] = [yield* paused, yield* paused, yield* withoutPeriods()]
    const clock = Clocks.make({
      wall: Date.now,
      monotonic: () => idle.monotonicTimeNanosUnsafe(),
      sleep: (time) =>
        Effect.asVoid({ 200: polls.pause, 5000: checks.pause }[Duration.toMillis(time)] ?? idle.sleep(time))
    })
    yield* Layer.build(Outbox.layer(rules)).pipe(
      Effect.provideService(SqlClient.SqlClient, { ...sql, reserve } as never),
      Effect.provideService(Clock.Clock, clock)
    )
    yield* Effect.andThen(isStarted, polls.turn)
    const during = <E, R>(effect: Effect.Effect<unknown, E, R>) =>
      Effect.suspend(() => {
        sent.length = 0
        return Effect.map(effect, () => [...sent])
      })
    return { during, poll: polls.turn, check: checks.turn }
  })

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the database's work", (it) => {
    for (const [way, [trips, connect]] of Object.entries(ways)) {
      it.effect(`for ${way} grows only by a name for each table, and by a number for each open transaction`, () =>
        Effect.gen(function* () {
          yield* create(tables)
          const proxy = yield* CountingProxy.before(yield* Server)
          const costWith = (rules: ReadonlyArray<Outbox.Rule>) =>
            Effect.gen(function* () {
              const { write } = yield* connect({ ...(yield* Server), ...proxy.server }, rules)
              const whole = Effect.andThen(write, drained)
              yield* whole
              return { trips: yield* proxy.tripsOf(whole), bytes: yield* proxy.bytesOf(whole) }
            }).pipe(Effect.scoped)
          const small = yield* costWith(few)
          yield* openTransactions
          const large = yield* costWith(tables)
          assert.deepStrictEqual([small.trips, large.trips], [trips, trips])
          assert.isBelow(small.bytes, 4000)
          assert.isBelow(large.bytes - small.bytes, 20 * (tables.length + open))
        }).pipe(isolated())
      )

      it.effect(`for ${way} is a few pages after a backlog, whatever ANALYZE has met`, () =>
        Effect.gen(function* () {
          // The migration's pages would otherwise be reported at any later time.
          const other = yield* session()
          yield* Effect.andThen(
            other(create(few)),
            pagesSoFar((text) => other(run(text)))
          )
          const { send, write } = yield* connect(yield* Server, few)
          for (const backlog of [1500, 20_000]) {
            // The ids count down, as those of the triggers do, which leaves the index half empty.
            const fillUp = `insert into ${notes} (id, rule, data) overriding system value
              select -n, 'other', '{}' from generate_series(1, ${backlog}) as n`
            for (const text of [fillUp, `delete from ${notes}`, `vacuum ${notes}`, update, update, `analyze ${notes}`])
              yield* send(text)
            // The first write after a vacuum also searches for free space.
            yield* Effect.andThen(write, Outbox.awaitApplied)
            const before = yield* pagesSoFar(send)
            // A tracked transaction's record is deleted later, or before the next wait.
            yield* way === "a tracked transaction" ? Effect.andThen(write, Outbox.awaitApplied) : write
            const after = yield* pagesSoFar(send)
            assert.isAtMost(after.table - before.table, 12, `pages of the table after ${backlog} notes`)
            assert.isAtMost(after.indexes - before.indexes, 24, `pages of its indexes after ${backlog} notes`)
          }
        }).pipe(isolated())
      )
    }

    it.effect("for a write with ignoredColumns does not grow with the records that an old snapshot keeps", () =>
      Effect.gen(function* () {
        const rules = [Outbox.table("t1", {}, { ignoredColumns: [] })]
        const other = yield* session()
        yield* Effect.andThen(
          other(create(rules)),
          pagesSoFar((text) => other(run(text)))
        )
        const change = withSingleWrites(run("update t1 set id = id + 1"))
        const { send, write } = yield* onClient(() => change)(yield* Server, rules)
        yield* openTransactions
        yield* send(`do 'begin for n in 1..3000 loop update t1 set id = n; end loop; delete from ${notes}; end'`)
        const before = yield* Effect.andThen(write, pagesSoFar(send))
        const after = yield* Effect.andThen(write, pagesSoFar(send))
        assert.isAtMost(after.table - before.table, 12)
      }).pipe(isolated())
    )

    it.effect("for another program's transaction on one or many tables is a poll and two statements", () =>
      Effect.gen(function* () {
        yield* create(tables)
        const { during, poll } = yield* observed(tables)
        for (const some of [tables.slice(0, 1), tables]) {
          const sent = yield* during(Effect.all([run(`truncate ${some.map(({ table }) => table)}`), poll, drained]))
          assert.lengthOf(sent.filter(readsTable), 3)
          assert.notInclude(sent.join(), "begin isolation")
        }
      }).pipe(isolated())
    )

    for (const [what, rule, deletion] of [
      ["another program's backlog", "other", ""],
      ["the applied notes that an old snapshot keeps", Names.queue(few[0]!.name), `delete from ${notes};`]
    ]) {
      it.effect(`for an idle poll does not grow with ${what}`, () =>
        Effect.gen(function* () {
          const [other, own] = [yield* session(), yield* session()]
          const pagesOf = (on: typeof own) => pagesSoFar((text) => on(run(text)))
          yield* Effect.andThen(other(create(few)), openTransactions)
          const { poll } = yield* own(observed(few))
          const fillUp = `insert into ${notes} (id, rule, data, xid) overriding system value
            select ${Names.firstId("txid_current()")} - n, '${rule}', '{}', txid_current() from generate_series(1, 20000) as n`
          yield* Effect.all([other(run(`do $$ begin ${fillUp}; ${deletion} end $$`)), pagesOf(other), poll])
          const before = yield* pagesOf(own)
          const after = yield* Effect.andThen(poll, pagesOf(own))
          assert.strictEqual(after.table, before.table)
          assert.isAbove(after.indexes - before.indexes, 0)
          assert.isAtMost(after.indexes - before.indexes, 8)
        }).pipe(isolated())
      )
    }

    it.effect("for an idle layer is one short statement a poll, and two queries a check", () =>
      Effect.gen(function* () {
        yield* Effect.andThen(create(tables), openTransactions)
        const { check, during, poll } = yield* observed(tables)
        const polled = yield* during(Effect.andThen(run("select txid_current()::text"), poll))
        assert.lengthOf(polled, 1)
        assert.isBelow(polled.join().length, 2000 + 20 * (tables.length + open))
        // The queries for the catalog and for the ownership table each have a transaction with settings.
        const checked = yield* during(check)
        assert.lengthOf(checked, 8)
        assert.isBelow(checked.join().length, 4800 + 270 * tables.length)
        yield* Effect.andThen(run("alter table t1 add other int"), poll)
        const inspected = yield* during(check)
        assert.lengthOf(inspected, 12)
        assert.isBelow(inspected.join().length, 15_300 + 1020 * tables.length)
      }).pipe(isolated())
    )
  })
)
