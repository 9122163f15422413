/** How many round trips a writer's wait takes, and what becomes of a query whose connection breaks. */

import { assert, describe, it, layer } from "@effect/vitest"
import { Clock, Effect, Fiber, Layer, Option } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Cursor from "../../../src/outbox/apply/Cursor.ts"
import * as Records from "../../../src/outbox/apply/Records.ts"
import * as Installation from "../../../src/outbox/check/Installation.ts"
import * as Pool from "../../../src/tables/connection/Pool.ts"
import * as Session from "../../../src/tables/connection/Session.ts"
import * as Clocks from "../../support/Clocks.ts"
import * as Postgres from "../../support/postgres.ts"
import { poll, until } from "../../support/until.ts"
import {
  cached,
  count,
  drained,
  fill,
  hasSessions,
  inTransaction,
  intercepted,
  isolated,
  leaveOpen,
  noPolls,
  notes,
  ofUsers,
  run,
  serverLayer,
  session,
  users,
  withoutPeriods
} from "../support.ts"
import { withLimits } from "../timeLimits.ts"

const kill = "select pg_terminate_backend(pg_backend_pid())"

const having = (sent: ReadonlyArray<string>, part: string) => sent.filter((text) => text.includes(part))

/**
 * Starts a layer, and gives the list of its statements after the first poll. If `isKilled` holds for a statement's index
 * in that list, its backend ends after it has run, and the layer gets that error for an answer.
 */
const observed = (rules: ReadonlyArray<Outbox.Rule>, isKilled: (at: number) => boolean = () => false) =>
  Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient
    const sent: Array<string> = []
    let [reserved, isReady] = [0, false]
    const reserve = Effect.gen(function* () {
      reserved++
      yield* Effect.addFinalizer(() => Effect.sync(() => reserved--))
      const connection = yield* sql.reserve
      return {
        executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) =>
          isKilled(sent.push(text) - 1) && isReady
            ? Effect.flatMap(connection.executeUnprepared(text, parameters, undefined), () =>
                connection.executeUnprepared(kill, [], undefined)
              )
            : connection.executeUnprepared(text, parameters, undefined)
      }
    })
    yield* run(Outbox.migration(rules))
    const idle = yield* withoutPeriods()
    const clock = Clocks.make({
      wall: Date.now,
      monotonic: () => 0n,
      sleep: (time) => idle.sleep(time)
    })
    yield* Layer.build(Outbox.layer(rules, noPolls)).pipe(
      Effect.provideService(SqlClient.SqlClient, { ...sql, reserve } as never),
      Effect.provideService(Clock.Clock, clock)
    )
    yield* until(Effect.sync(() => reserved === 0 && having(sent, "as snapshot").length > 0))
    isReady = true
    sent.length = 0
    return sent
  })

/** Whether a writer goes on querying, and has still not returned afterwards. */
const keepsWaiting = <A, E>(writer: Fiber.Fiber<A, E>, sent: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const enough = sent.length + 3
    const exit = yield* poll(
      Effect.sync(() => Option.fromNullishOr(writer.pollUnsafe())),
      (exit) => Option.isSome(exit) || sent.length >= enough
    )
    return Option.isNone(exit)
  })

/** The states in which other processes may have left a record, each with the assignments that lead to it. */
const recordStates = Object.entries({
  free: "due = due",
  leased: "due = 'infinity'",
  postponed: "postponed = txid_current()",
  "postponed and leased": "postponed = txid_current(), due = 'infinity'"
})

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("awaitApplied", (it) => {
    it.effect("takes one round trip, and one more if there are records of any rules", () =>
      Effect.gen(function* () {
        const sent = yield* observed(["first", "second", "third"].map((name) => ofUsers(name)))
        const tripsAfter = (...statements: ReadonlyArray<string>) =>
          Effect.map(Effect.andThen(run(...statements), Outbox.awaitApplied), () => sent.splice(0).length)
        const trips = [
          yield* tripsAfter(),
          yield* tripsAfter("insert into users values (1)", `delete from ${notes} where rule <> 'second'`),
          yield* tripsAfter("insert into users values (2)")
        ]
        assert.deepStrictEqual([trips, yield* count()], [[1, 2, 2], 0])
      }).pipe(isolated())
    )

    it.effect("takes its records without a lease, also those of several transactions", () =>
      Effect.gen(function* () {
        const other = yield* session()
        let [leases, id] = [0, 0]
        const countLeases = Effect.map(Effect.orDie(other(count("due > '-infinity'"))), (notes) => {
          leases = Math.max(leases, notes)
        })
        const sent = yield* observed([ofUsers("users", yield* intercepted(countLeases))])
        const leasesAfter = (writes: number) =>
          Effect.gen(function* () {
            leases = 0
            yield* run(...Array.from({ length: writes }, () => `insert into users values (${++id})`))
            yield* Outbox.awaitApplied
            assert.deepStrictEqual([sent.splice(0).length, yield* count()], [2, 0])
            return leases
          })
        assert.deepStrictEqual(yield* Effect.forEach([1, 1, 2, 2, 1], leasesAfter), [0, 0, 0, 0, 0])
      }).pipe(isolated())
    )

    it.effect("waits for a process that has taken a record while it was applied without a lease", () =>
      Effect.gen(function* () {
        const other = yield* session()
        const take = Effect.orDie(other(run(`update ${notes} set due = 'infinity'`)))
        const sent = yield* observed([ofUsers("users", yield* intercepted(take))])
        const writer = yield* Effect.forkChild(Effect.andThen(run("insert into users values (1)"), Outbox.awaitApplied))
        yield* poll(count("due = 'infinity'"), (taken) => taken === 1)
        assert.isTrue(yield* keepsWaiting(writer, sent), "the writer has returned")
        assert.strictEqual(yield* count(), 1)
        yield* Effect.andThen(run(`delete from ${notes}`), Fiber.join(writer))
      }).pipe(isolated())
    )

    it.effect("returns only when both of two records are applied, whether each is free, leased or postponed", () =>
      Effect.gen(function* () {
        const sent = yield* observed([ofUsers()])
        yield* Effect.andThen(run("insert into users values (1), (2)"), Outbox.awaitApplied)
        for (const pair of recordStates.flatMap((first) => recordStates.map((second) => [first, second]))) {
          const states = pair.map(([name]) => name).join(", then ")
          yield* fill(users, [1, 2])
          for (const [at, [, assignments]] of pair.entries()) {
            const write = `update users set name = name || '+' where id = ${at + 1}`
            yield* inTransaction(run(write, `update ${notes} set ${assignments} where xid = txid_current()`))
          }
          const writer = yield* Effect.forkChild(Effect.andThen(Outbox.awaitApplied, cached(users, [1, 2])))
          if (states.includes("leased")) {
            assert.isTrue(yield* keepsWaiting(writer, sent), `the writer has returned: ${states}`)
            yield* run(`update ${notes} set due = '-infinity' where due = 'infinity'`)
          }
          assert.deepStrictEqual([yield* Fiber.join(writer), yield* count()], [[], 0], states)
        }
      }).pipe(isolated())
    )

    it.effect("leases no record of a transaction if another process postpones one of them during the query", () =>
      Effect.gen(function* () {
        const rules = [ofUsers("first"), ofUsers("second")]
        yield* run(Outbox.migration(rules), "insert into users values (1)")
        const pool = Pool.ofClient(yield* SqlClient.SqlClient)
        const installation = yield* Installation.reader(undefined, rules)(Session.withoutTimeout(pool))
        // The query evaluates the stamp after it has taken its snapshot, and before it locks a record.
        const { peek } = Records.make(
          Session.make(pool),
          installation,
          "pg_advisory_xact_lock_shared(1)::text",
          (_, __, ___, sendText) => sendText()
        )
        const commit = yield* leaveOpen(
          "select pg_advisory_xact_lock(1)::text",
          `update ${notes} set postponed = 1 where rule = 'first'`
        )
        const wanted = { since: 0, before: undefined, isLeased: true }
        const glancing = yield* Effect.forkChild(peek(["first", "second"], Cursor.start, wanted, 200))
        yield* Effect.andThen(hasSessions("wait_event = 'advisory'"), commit)
        const { seen, taken } = yield* Fiber.join(glancing)
        assert.deepStrictEqual([seen?.map(({ postponed }) => postponed), taken], [[null, null], []])
      }).pipe(isolated())
    )

    it.effect("takes no more round trips beside the backlog of another program, and leaves that alone", () =>
      Effect.gen(function* () {
        const sent = yield* observed([ofUsers()])
        yield* run(Outbox.migration([ofUsers("other")]))
        for (const trips of [6, 2]) {
          yield* run(
            "do $$ begin for n in 1..250 loop insert into users select count(*) from users; end loop; end $$",
            `delete from ${notes} where rule = 'users'`,
            "update users set name = '' where id = 1"
          )
          yield* Effect.andThen(fill(users, [1]), Outbox.awaitApplied)
          // The first wait also makes sure that the other migration has changed nothing of its own.
          assert.deepStrictEqual([sent.splice(0).length, yield* cached(users, [1])], [trips, []])
        }
        assert.deepStrictEqual([yield* count(), yield* count("due > '-infinity'")], [502, 0])
      }).pipe(isolated())
    )

    it.effect("applies more records than one query sees, and is as cheap as before afterwards", () =>
      Effect.gen(function* () {
        const sent = yield* observed([ofUsers("first"), ofUsers("second")])
        const ids = [1, 100, 101, 250]
        yield* fill(users, ids)
        yield* run("do $$ begin for id in 1..250 loop insert into users values (id); commit; end loop; end $$")
        yield* Outbox.awaitApplied
        assert.deepStrictEqual([yield* cached(users, ids), yield* count()], [[], 0])
        sent.length = 0
        yield* Effect.andThen(run("delete from users where id = 1"), Outbox.awaitApplied)
        assert.deepStrictEqual([sent.length, yield* count()], [2, 0])
      }).pipe(isolated())
    )

    it.effect("applies a backlog from the dump of a server whose transactions have far higher ids", () =>
      Effect.gen(function* () {
        yield* run(
          Outbox.migration([ofUsers()]),
          `insert into ${notes} (id, rule, xid, size, data) overriding system value
           select -n, 'users', ${2 ** 35}, 1000, jsonb_build_object('id', n::text) from generate_series(1, 3) as n`
        )
        yield* Layer.build(Outbox.layer([ofUsers()], noPolls))
        // No sweep comes within the test's time, so only the polls after each batch can find the rest.
        yield* drained
      }).pipe(isolated())
    )

    it.effect("keeps the order of the rules, when a connection breaks before or after a commit", () =>
      Effect.gen(function* () {
        const order: Array<string> = []
        const rule = (name: string) =>
          Effect.map(intercepted(Effect.sync(() => order.push(name))), (store) => ofUsers(name, store))
        let fatal = 0
        const sent = yield* observed([yield* rule("inner"), yield* rule("outer")], (at) => at === fatal)
        const breaksAt = (places: ReadonlyArray<number>, rows: number) =>
          Effect.gen(function* () {
            for (fatal of places) {
              const write = `insert into users select generate_series(1, ${rows}) on conflict (id) do update set name = ''`
              yield* Effect.all([fill(users, [1]), run(write), Outbox.awaitApplied])
              assert.isNotEmpty(sent.splice(0).filter((text) => text.startsWith("rollback")))
              const turns = order.splice(0).filter((name, at, all) => name !== all[at - 1])
              assert.deepStrictEqual([turns, yield* cached(users, [1])], [["inner", "outer"], []])
            }
          })
        // One statement takes a few records, and another deletes them.
        yield* breaksAt([0, 1], 1)
        // With more rows the first only looks. Each rule then has a transaction of four statements and a delete.
        yield* breaksAt([3, 4, 5, 7, 11], 501)
        assert.strictEqual(yield* count(), 0)
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )

    it.effect("repeats a query only once", () =>
      Effect.gen(function* () {
        const sent = yield* observed([ofUsers()], (at) => at === 0 || at === 2)
        assert.match((yield* Effect.flip(Outbox.awaitApplied)).message, /a query has failed/)
        assert.lengthOf(having(sent, "rollback"), 2)
      }).pipe(isolated())
    )

    it.effect("repeats a query that has failed on a sound connection only if it was sent bare", () =>
      Effect.gen(function* () {
        const sent = yield* observed([ofUsers()])
        yield* run(`alter table ${notes} rename due to other`, "insert into users values (1)")
        assert.match((yield* Effect.flip(Outbox.awaitApplied)).message, /a query has failed/)
        assert.lengthOf(having(sent, "as snapshot"), 2)
      }).pipe(isolated())
    )

    it.effect("keeps out of the serializable transactions that a session has by default", () =>
      Effect.gen(function* () {
        const sent = yield* observed([ofUsers()])
        yield* run("set default_transaction_isolation = 'serializable'")
        const tripsFor = (id: number) =>
          Effect.gen(function* () {
            yield* Effect.all([fill(users, [id]), run(`insert into users values (${id})`), Outbox.awaitApplied])
            assert.deepStrictEqual(yield* cached(users, [id]), [])
            return sent.splice(0).length
          })
        // An SQL client's connections take one statement at a time.
        assert.deepStrictEqual([yield* tripsFor(1), yield* tripsFor(2), yield* count()], [9, 8, 0])
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )
  })
)

it.live("no query is sent bare while the table of records gives no answer, although the catalog does", () =>
  Effect.gen(function* () {
    const sent: Array<string> = []
    const run = (text: string) =>
      Effect.suspend(() =>
        sent.push(text) === 1 ? Effect.never : Effect.succeed([{ level: "read committed" } as never])
      )
    const query = Session.make(Effect.succeed({ run, abandon: () => "interrupt" }))
    assert.strictEqual((yield* withLimits({ query: 50 }, Effect.flip(query.autocommit("notes"))))._tag, "NoAnswer")
    yield* Effect.all([query("catalog"), query.autocommit("notes"), query.autocommit("notes")])
    const kinds = sent.map((text) => text.split(" ")[0]).filter((kind) => kind !== "select" && kind !== "rollback")
    assert.strictEqual(kinds.join(" "), "notes begin catalog commit begin notes commit notes")
  })
)
