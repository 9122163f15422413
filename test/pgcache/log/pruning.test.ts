/** The log stays short, whether processes run or not, and a reader knows if it may have missed a note. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import { until } from "../../support/until.ts"
import { log, lower, suite, type World, world } from "./world.ts"

const period = 50

const small = Effect.andThen(lower({ period, unpruned: 400 }), world)

const prune = `select ${log}_prune()`

/** Another process prunes after each period, in which the group 9 changes. */
const rotate = ({ sql }: World, periods: number) =>
  Effect.repeat(Effect.all([sql.bump(9), sql.burn(period + 10), sql(prune)]), { times: periods - 1 })

/** So many transactions, each of which changes the group 9. */
const writes = (count: number) =>
  `do $$ begin for i in 1..${count} loop update items set n = n + 1 where grp = 9; commit; end loop; end $$`

/** A process whose role may confirm, but not prune. */
const withoutPruning = ({ process, role, sql }: World) =>
  Effect.flatMap(role("reader"), (user) =>
    Effect.andThen(sql(`grant execute on function ${log}_confirm to ${user}`), process({ user }))
  )

/** Reads until the log has been pruned within the last period. Only a confirmation after a transaction asks for that. */
const isPruned = ({ sql }: World, read: Effect.Effect<unknown, unknown>) =>
  until(
    "the log is pruned",
    Effect.andThen(read, sql.value(`select abs(txid_current() - last_value) < ${period} from ${log}_last_prune`))
  )

suite("pruning", (test) => {
  test("drops all for a reader that it has passed", function* () {
    const w = yield* small
    const one = yield* w.process()
    yield* Effect.all([one.warm(1), w.sql.bump(1), rotate(w, 3), one.check(1)])
  })

  test("drops all for a reader that has missed only a long writer's commit", function* () {
    const w = yield* small
    const [one, long] = [yield* withoutPruning(w), yield* w.session()]
    yield* Effect.all([one.warm(1), long("begin"), long.bump(1), w.sql.burn(period + 10)])
    assert.isTrue(yield* one.isHit(1))
    // The commit does not move xmax, so only the open transactions tell the reader's snapshot from the pruning's.
    yield* Effect.all([long("commit"), w.sql(prune), rotate(w, 1), one.check(1)])
  })

  test("is done by a reader when it is due, and costs it no entry, also beside a long transaction", function* () {
    const w = yield* small
    const [one, long] = [yield* w.process(), yield* w.session()]
    yield* Effect.all([one.warm(1), one.warm(2), long("begin"), long.bump(1)])
    for (let turn = 0; turn < 10; turn++) {
      yield* Effect.andThen(w.sql(writes(period + 10)), isPruned(w, one.read(2)))
      assert.isTrue(yield* one.isHit(1))
    }
    yield* until(Effect.map(w.sql.count(log), (notes) => notes <= 2 * period))
    yield* Effect.andThen(long("commit"), one.check(1))
    assert.deepStrictEqual([yield* one.isHit(2), one.state.loads], [true, 3])
  })

  test("takes no entry from an idle process while only other tables change", function* () {
    const w = yield* small
    const one = yield* w.process()
    yield* one.warm(1)
    yield* Effect.repeat(Effect.andThen(w.sql.burn(period + 10), w.sql(prune)), { times: 3 })
    assert.isTrue(yield* one.isHit(1))
  })

  test("may be asked for by many processes at once", function* () {
    const w = yield* small
    const all = yield* Effect.replicateEffect(w.process(), 6)
    const check = Effect.forEach(all, (one) => one.check(9), { concurrency: "unbounded" })
    yield* Effect.repeat(Effect.andThen(w.sql(writes(period + 10)), isPruned(w, check)), { times: 4 })
    yield* until(Effect.map(w.sql.count(log), (notes) => notes <= 3 * period))
    assert.deepStrictEqual([yield* w.sql.count(`${log}_pruned`), all.flatMap((one) => one.warnings())], [1, []])
  })

  test("holds up no read and no write while it hangs, and may then be rolled back", function* () {
    const w = yield* small
    const [one, pruner] = [yield* w.process(), yield* w.session()]
    yield* Effect.all([one.warm(1), w.sql.bump(1), rotate(w, 1), w.sql.burn(period + 10), pruner(`begin; ${prune}`)])
    yield* Effect.all([one.warm(1), w.sql.bump(1), pruner("rollback"), one.warm(1)])
  })

  test("is not needed to bound the log, even if no process has ever run", function* () {
    const w = yield* small
    const writer = yield* w.session()
    yield* writer(writes(1000))
    // A write with a note takes two transaction ids.
    assert.closeTo(yield* w.sql.count(log), 200, 20)
    assert.deepStrictEqual(writer.notices, [])
    const one = yield* w.process()
    yield* Effect.all([isPruned(w, one.check(9)), w.sql.bump(9), one.warm(9), one.warm(1), w.sql.bump(9)])
    assert.isTrue(yield* one.isHit(1))
  })

  test("resumes the notes after a long pause, and no write of that time is missed", function* () {
    const w = yield* small
    const [one, late] = [yield* w.process(), yield* w.session()]
    yield* Effect.all([one.warm(1), w.sql.burn(500), w.sql.bump(1), late("begin"), late.bump(3), one.check(1)])
    yield* Effect.all([isPruned(w, one.read(1)), one.warm(3), one.warm(4), late.bump(4), late("commit")])
    yield* Effect.andThen(one.check(3), one.check(4))
  })

  test("resumes the notes at once if its sequence is that of another cluster, as after a restore of data", function* () {
    const w = yield* small
    const one = yield* w.process()
    yield* Effect.andThen(one.warm(1), w.sql(`select setval('${log}_last_prune', txid_current() + 1000000)`))
    yield* Effect.all([isPruned(w, one.check(1)), one.warm(1), w.sql.bump(2)])
    assert.isTrue(yield* one.isHit(1))
  })

  test("warns once if the role may not do it", function* () {
    const w = yield* small
    const one = yield* withoutPruning(w)
    yield* w.sql.burn(period + 10)
    yield* until(Effect.map(one.check(1), () => one.warnings().length > 0))
    assert.lengthOf(one.warnings(), 1)
    assert.match(one.warnings().join(), /the log is not pruned.*lacks a right: grant it.*ghostdb_log_prune/)
  })

  test("warns once if it exceeds the timeout, and the remedy works", function* () {
    const w = yield* small
    yield* w.sql(`create function slow() returns trigger language plpgsql as 'begin perform pg_sleep(3600); return old; end';
      create trigger slow before delete on ${log} for each row execute function slow()`)
    yield* Effect.andThen(rotate(w, 1), w.sql.burn(period + 10))
    const one = yield* w.process({ timeout: "500 millis" })
    const warnings = () => one.warnings().filter((line) => line.includes("is not pruned"))
    yield* until(Effect.map(one.check(1), () => warnings().length > 0))
    assert.match(warnings().join(), /takes longer than the layer's timeout: truncate the table.*ghostdb_log/)
    yield* Effect.all([w.sql(`truncate ${log}`), isPruned(w, one.check(1)), one.warm(1)])
    assert.lengthOf(warnings(), 1)
  })
})
