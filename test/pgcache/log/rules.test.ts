/** Each test here fails without the rule of `src/pgcache/README.md` that it names. Pruning has a file of its own. */

import { assert } from "@effect/vitest"
import { Effect, Fiber, Latch, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { until } from "../../support/until.ts"
import { withLimits } from "../../support/withLimits.ts"
import { connect, run, Server, start } from "../support.ts"
import { attach, bare, createItems, items, log, lower, pool, suite, world } from "./world.ts"

/** A world with one process, whose entry for the group 1 is a hit. */
const warmed = Effect.gen(function* () {
  const w = yield* world
  return { ...w, one: yield* Effect.tap(w.process(), ({ warm }) => warm(1)) }
})

suite("the rules", (test) => {
  test("1: a read does not join a confirmation that is under way", function* () {
    const { one, sql } = yield* warmed
    one.line.hold()
    const first = yield* Effect.forkChild(one.read(1))
    yield* Effect.andThen(one.line.holdsAnswer, sql.bump(1))
    const second = yield* Effect.forkChild(one.read(1))
    // The second read begins during this round trip.
    yield* sql("select")
    one.line.release()
    assert.strictEqual(yield* Effect.andThen(Fiber.join(first), Fiber.join(second)), 1)
  })

  test("2: a commit out of order is seen, also from a savepoint", function* () {
    const { one, session, sql } = yield* warmed
    const slow = yield* session()
    yield* Effect.all([slow("begin; savepoint a"), slow.bump(1), sql.bump(2)])
    assert.isTrue(yield* one.isHit(1))
    yield* Effect.andThen(slow("commit"), one.check(1))
  })

  test("2: a commit during a confirmation is seen by the next", function* () {
    const { inConfirmations, one, sql } = yield* warmed
    yield* inConfirmations("while not pg_try_advisory_xact_lock_shared(1) loop perform pg_sleep(0.01); end loop")
    yield* sql("select pg_advisory_lock(1)")
    const during = yield* Effect.forkChild(one.read(1))
    yield* until(Effect.map(sql.count("pg_stat_activity where wait_event = 'PgSleep'"), Boolean))
    yield* Effect.all([sql.bump(1), sql("select pg_advisory_unlock(1)"), Fiber.join(during), one.check(1)])
  })

  test("3: more notes than a confirmation takes drop all", function* () {
    yield* lower({ notes: 20 })
    const { one, sql } = yield* warmed
    const inserts = (count: number) => "insert into items (grp) values (100);".repeat(count)
    yield* sql(inserts(20))
    assert.isTrue(yield* one.isHit(1))
    yield* Effect.andThen(sql(`${inserts(30)} update items set n = 5 where grp = 1`), one.check(1))
  })

  test("3: a note beyond the bytes that a confirmation takes stands for its table", function* () {
    yield* lower({ bytes: 200 })
    const { one, sql } = yield* warmed
    yield* one.warm(2)
    yield* sql("insert into items (grp) select generate_series(100, 150); update items set n = 5 where grp = 1")
    yield* one.isHit(1)
    assert.isFalse(yield* one.isHit(2))
  })

  for (const encoding of ["WIN1252", "SQL_ASCII"]) {
    test(`3: a note that ${encoding} cannot give in UTF-8 drops all, and hits go on`, function* () {
      const { database, port, sql } = yield* bare
      yield* sql(`create database ${database}_text encoding '${encoding}' template template0`)
      const [w, table] = [
        yield* attach(port, `${database}_text`),
        PgCache.table("items", { grp: "integer", code: "text" })
      ]
      yield* Effect.andThen(
        w.sql(`${createItems()}; alter table items add code text`),
        w.sql(PgCache.migration([table]))
      )
      const one = yield* w.process({ table: table as never })
      yield* Effect.all([one.warm(1), w.sql("update items set n = 1, code = chr(129) where grp = 1"), one.warm(1)])
      yield* Effect.all([one.warm(2), w.sql.bump(3)])
      assert.deepStrictEqual([yield* one.isHit(2), one.warnings()], [true, []])
    })
  }

  test("3: a lost note drops all", function* () {
    const { one, session, sql } = yield* warmed
    const locker = yield* session()
    yield* Effect.all([locker(`begin; lock ${log}`), sql.bump(1), locker("rollback"), one.check(1)])
  })

  test("3: a log that is truncated, or emptied with its record of prunings, drops all", function* () {
    const { one, sql } = yield* warmed
    for (const text of [`truncate ${log}`, `delete from ${log}; delete from ${log}_pruned`]) {
      // Another process is first, and finds nothing to prune.
      yield* Effect.all([sql.bump(1), sql(text), one.check(1), sql(`select ${log}_prune()`), one.warm(1)])
    }
  })

  for (const [place, later] of [
    ["that the snapshot lists as open", "select txid_current()"],
    ["whose id is above the snapshot", "select"]
  ] as const) {
    test(`4: a writer ${place} commits a lost note after the reload`, function* () {
      const { one, session, sql } = yield* warmed
      const [locker, writer] = [yield* session(), yield* session()]
      yield* Effect.all([locker(`begin; lock ${log}`), writer("begin"), writer.bump(1), locker("rollback"), sql(later)])
      yield* Effect.all([one.warm(1), one.warm(2), writer.bump(2), writer("commit"), one.check(1), one.check(2)])
    })
  }

  test("4: a process that starts after the loss holds the writer in doubt too", function* () {
    const { process, session } = yield* world
    const [locker, writer] = [yield* session(), yield* session()]
    yield* Effect.all([locker(`begin; lock ${log}`), writer("begin"), writer.bump(1), locker("rollback")])
    const late = yield* process()
    yield* Effect.all([late.warm(1), writer("commit"), late.check(1)])
  })

  test("5: a load that a write has overtaken is not stored", function* () {
    const { one, sql } = yield* warmed
    const { finish, loaded } = yield* one.slowLoad()
    const slow = yield* Effect.forkChild(one.read(2))
    yield* Effect.all([loaded, sql.bump(2), one.read(1), finish, Fiber.join(slow), one.check(2)])
  })

  for (const [outcome, end] of [
    ["result", Effect.void],
    ["failure", Effect.fail(new Error("old"))]
  ] as const) {
    test(`6: a read after a write does not take the ${outcome} of an earlier load`, function* () {
      const { one, sql } = yield* warmed
      const { finish, loaded } = yield* one.slowLoad(end)
      yield* Effect.all([Effect.forkChild(Effect.exit(one.read(2))), loaded, sql.bump(2)])
      const { confirmations } = yield* one.stats
      const second = yield* Effect.forkChild(one.read(2))
      yield* Effect.andThen(one.hasConfirmed(confirmations + 1), finish)
      assert.strictEqual(yield* Fiber.join(second), 1)
    })
  }

  test("6: nor that of a load which began after the read, but uses an inner hit", function* () {
    const { one, sql } = yield* warmed
    const finished = yield* Latch.make()
    const outer = PgCache.query("outer", (grp: number) => Effect.tap(one.sumOf(grp), () => finished.await), {
      args: Schema.Number,
      schema: Schema.Number,
      ttl: "1 hour",
      reads: () => [items.where({ grp: 9 })]
    })
    const { confirmations } = yield* one.stats
    one.line.hold()
    const first = yield* Effect.forkChild(one.inside(outer(1)))
    yield* Effect.andThen(one.line.holdsAnswer, sql.bump(1))
    const second = yield* Effect.forkChild(one.inside(outer(1)))
    yield* sql("select")
    one.line.release()
    yield* Effect.andThen(one.hasConfirmed(confirmations + 2), finished.open)
    assert.strictEqual(yield* Effect.andThen(Fiber.join(first), Fiber.join(second)), 1)
  })

  test("6: a confirmed load takes nothing from an unconfirmed one, which may have missed its snapshot", function* () {
    const { database, port, process, sql } = yield* world
    // The layer holds no connection of a pool of one, so each confirmation asks for it.
    const driver = yield* pool(port, database, { max: 1 })
    const [plain, gate] = [driver.connect.bind(driver), { asked: 0, opened: () => Promise.resolve() }]
    // The pool first refuses connections, and is then slow to give one, as while a server recovers.
    const connect = (use: (error: Error | undefined) => void) => {
      gate.asked++
      gate.opened().then(() => plain(use), use)
    }
    const one = yield* process({ driver: Object.assign(driver, { connect }) })
    yield* one.warm(2)
    const outerOf = (name: string, before: Effect.Effect<unknown>) =>
      PgCache.query(name, (grp: number) => Effect.andThen(before, one.sumOf(grp)), {
        args: Schema.Number,
        schema: Schema.Number,
        ttl: "1 hour",
        reads: () => [items.where({ grp: 9 })]
      })
    const [began, goOn, connects] = [yield* Latch.make(), yield* Latch.make(), yield* Latch.make()]
    gate.opened = () => Promise.reject(new Error("refused"))
    const unconfirmed = yield* Effect.forkChild(one.inside(outerOf("a", Effect.andThen(began.open, goOn.await))(1)))
    yield* began.await

    gate.opened = () => Effect.runPromise(connects.await)
    const [{ asked }, { confirmations }, readOuter] = [gate, yield* one.stats, one.inside(outerOf("b", Effect.void)(1))]
    const confirmed = yield* Effect.forkChild(readOuter)
    yield* until("the confirmation has its sequence number", () => gate.asked > asked)
    const slow = yield* one.slowLoad()
    yield* Effect.all([goOn.open, slow.loaded, sql.bump(1), connects.open, one.hasConfirmed(confirmations + 1)])
    yield* Effect.all([sql("select"), slow.finish, Fiber.join(unconfirmed), Fiber.join(confirmed)])
    assert.strictEqual(yield* readOuter, 1)
  })

  test("6: a confirmed read does not wait for an unconfirmed load, whose result it could not take", function* () {
    const { database, port, process } = yield* world
    // The layer holds no connection of a pool of one, so each confirmation asks for it.
    const driver = yield* pool(port, database, { max: 1 })
    const [plain, gate] = [driver.connect.bind(driver), { isOpen: true }]
    const connect = (use: (error: Error | undefined) => void) => (gate.isOpen ? plain(use) : use(new Error("refused")))
    const one = yield* process({ driver: Object.assign(driver, { connect }), timeout: "1 hour" })
    yield* one.warm(2)
    gate.isOpen = false
    const slow = yield* one.slowLoad()
    yield* Effect.andThen(Effect.forkChild(one.inside(one.sumOf(1))), slow.loaded)
    gate.isOpen = true
    assert.strictEqual(yield* one.inside(one.sumOf(1)), 0)
    yield* slow.finish
  })

  test("7: a transaction that has written does not confirm", function* () {
    const { database, one, sql } = yield* warmed
    // The layer keeps out of an open transaction of a driver, but cannot see a plain `BEGIN` on an SQL client.
    const client = yield* connect(yield* Server, database, { maxConnections: 1 })
    const on = Effect.provideService(SqlClient.SqlClient, client)
    const read = (yield* on(start(PgCache.layer([items]))))(one.sumOf(1))
    const bump = (grp: number) => on(run(`update items set n = n + 1 where grp = ${grp}`))
    yield* Effect.all([read, on(run("begin")), bump(3), sql.bump(2), read, bump(1), on(run("commit"))])
    assert.strictEqual(yield* read, 1)
  })

  test("7: a confirmation is never serializable, which would cost a writer its note", function* () {
    const { database, process, session, sql } = yield* world
    yield* sql("create table other (n int); insert into other values (0)")
    yield* sql(`alter database ${database} set default_transaction_isolation = serializable`)
    const [one, writer, second] = [yield* process(), yield* session(), yield* session()]
    yield* Effect.all([one.warm(1), writer("begin; select * from other"), second("update other set n = 1")])
    yield* Effect.all([one.read(1), writer("insert into items (grp) values (7); commit")])
    assert.deepStrictEqual([writer.notices, yield* one.isHit(1)], [[], true])
  })

  test("8: an outage serves no hit, and keeps the entries", function* () {
    const { one, sql } = yield* warmed
    yield* Effect.andThen(one.warm(2), one.warm(3))
    one.line.refuse()
    yield* sql.bump(1)
    assert.deepStrictEqual([yield* one.isHit(1), yield* one.isHit(2)], [false, false])
    one.line.admit()
    yield* Effect.andThen(one.warm(4), one.check(1))
    assert.deepStrictEqual([yield* one.isHit(2), yield* one.isHit(3)], [true, true])
  })

  test("8: reads in an outage share their loads", function* () {
    yield* withLimits({ loads: 1 })
    const { one } = yield* warmed
    one.line.refuse()
    const [{ loads }, slow] = [one.state, yield* one.slowLoad()]
    const first = yield* Effect.forkChild(one.read(1))
    yield* slow.loaded
    const others = yield* Effect.forEach(Array.from({ length: 20 }), () => Effect.forkChild(one.read(1)))
    // A read of another key that has begun later gets the same refusal, and its load takes a round trip.
    yield* Effect.andThen(Effect.yieldNow, one.read(2))
    assert.strictEqual(one.state.loads - loads, 2)
    yield* Effect.andThen(slow.finish, Effect.forEach([first, ...others], Fiber.join))
    assert.strictEqual(one.state.loads - loads, 3)
  })

  test("8: a read in an outage does not wait for an earlier load, whose result it could not take", function* () {
    const { one } = yield* warmed
    one.line.refuse()
    const slow = yield* one.slowLoad()
    yield* Effect.andThen(Effect.forkChild(one.read(1)), slow.loaded)
    assert.strictEqual(yield* one.read(1), 0)
  })

  test("8: reads in an outage do not each try a connection", function* () {
    const { one } = yield* warmed
    one.line.refuse()
    const [before, began] = [one.line.state.connections, performance.now()]
    for (let turn = 0; turn < 100; turn++) yield* one.read(1)
    // A confirmation makes two attempts, and from the second failure on, a pause of 100 ms or more follows.
    assert.isAtMost(one.line.state.connections - before, 2 * (2 + (performance.now() - began) / 100))
  })

  test("8: confirmations that time out do not pile up on the server", function* () {
    const { inConfirmations, process, sql } = yield* world
    const one = yield* Effect.tap(process({ timeout: "400 millis" }), ({ warm }) => warm(1))
    yield* sql("create sequence begun")
    yield* inConfirmations("perform nextval('public.begun'); perform pg_sleep(3600)")
    yield* until(Effect.andThen(one.isHit(1), sql.value("select last_value >= 3 from begun")))
    const sleeping = "pg_stat_activity where wait_event = 'PgSleep'"
    yield* until(Effect.map(sql.count(sleeping), (backends) => backends <= 1))
    yield* sql(`select pg_terminate_backend(pid) from ${sleeping}`)
    yield* until(Effect.map(sql.count(sleeping), (backends) => backends === 0))
  })

  test("a connection that is cut between two reads costs no entry and no warning", function* () {
    const { one, sql } = yield* warmed
    yield* Effect.andThen(one.warm(2), sql.bump(1))
    one.line.cut()
    yield* one.check(1)
    assert.deepStrictEqual([yield* one.isHit(2), one.warnings()], [true, []])
  })

  test("a policy on the log hides no note", function* () {
    const { one, role, sql } = yield* warmed
    const owner = yield* role("owner")
    yield* sql(`alter table ${log} owner to ${owner}, enable row level security, force row level security;
      grant all on ${log}_pruned, ${log}_last_loss, ${log}_last_prune to ${owner};
      alter function ${log}_confirm owner to ${owner}`)
    yield* Effect.all([one.read(1), sql.bump(1), one.check(1)])
  })

  /** Two processes on one shared tier. A read of the first is in the tier when it returns. */
  const two = Effect.gen(function* () {
    const w = yield* world
    const [one, other] = [yield* w.process({ isShared: true }), yield* w.process({ isShared: true })]
    return { ...w, one, other, share: (grp: number) => Effect.andThen(one.read(grp), GhostDB.awaitIdle) }
  })

  test("a shared entry has the snapshot from before its load", function* () {
    const { one, other, share, sql } = yield* two
    const { finish, loaded } = yield* one.slowLoad()
    const slow = yield* Effect.forkChild(share(1))
    yield* Effect.all([loaded, sql.bump(1), finish, Fiber.join(slow), other.check(1), share(2)])
    assert.isTrue(yield* other.isHit(2))
  })

  test("a shared entry from before a process began is not used", function* () {
    const { process, share, sql } = yield* two
    yield* Effect.andThen(share(1), sql.bump(1))
    yield* (yield* process({ isShared: true })).check(1)
  })

  test("a shared entry does not pass for having seen a transaction that was open", function* () {
    const { other, session, share, sql } = yield* two
    const slow = yield* session()
    yield* Effect.all([slow("begin"), slow.bump(1), sql.bump(3), share(1), share(2), slow("commit"), other.check(1)])
    assert.isTrue(yield* other.isHit(2))
  })

  test("a shared entry of another database is not used", function* () {
    const [ours, theirs] = [yield* world, yield* world]
    const [one, other] = [yield* ours.process({ isShared: true }), yield* theirs.process({ isShared: true })]
    yield* Effect.all([theirs.sql.bump(1), other.read(1), GhostDB.awaitIdle, one.check(1)])
  })
})
