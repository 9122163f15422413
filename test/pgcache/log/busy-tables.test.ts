/** However busy a table is, it ends only the entries that have read it. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { bare, createItems, items, log, lower, suite, type World } from "./world.ts"

const period = 50

const busy = PgCache.table("busy", { grp: "integer" })

const prepared = Effect.gen(function* () {
  yield* lower({ notes: 20, bytes: 4000, counted: 1000, period })
  const w = yield* bare
  yield* Effect.andThen(w.sql(createItems("busy")), w.sql(PgCache.migration([items, busy])))
  return w
})

const bump = "update busy set n = n + 1 where grp = 1;"

const rotate = ({ sql }: World, write: string, periods: number) =>
  Effect.replicateEffect(Effect.all([sql(write), sql.burn(period + 10), sql(`select ${log}_prune()`)]), periods)

/** Each changes the group 1 of `busy` so often that a confirmation cannot list it all. */
const floods: Readonly<Record<string, (w: World) => Effect.Effect<unknown, unknown>>> = {
  "many transactions": ({ sql }) => Effect.replicateEffect(sql(bump), 30),
  "one transaction": ({ sql }) => sql(bump.repeat(30)),
  "large notes": ({ sql }) => sql(`insert into busy (grp) select generate_series(100, 500); ${bump}`),
  "notes that another process has pruned": (w) => Effect.andThen(rotate(w, bump, 2), rotate(w, "select", 2))
}

suite("a busy table", (test) => {
  for (const [what, flood] of Object.entries(floods))
    test(`leaves the other tables their entries and their notes: ${what}`, function* () {
      const w = yield* prepared
      const [apart, beside] = [yield* w.process(), yield* w.process({ tables: [items, busy] })]
      const own = yield* w.process({ table: busy })
      for (const one of [apart, beside, own]) yield* Effect.all([one.warm(1), one.warm(2)])
      yield* Effect.all([flood(w), w.sql.bump(2)])
      for (const one of [apart, beside])
        assert.deepStrictEqual([yield* one.isHit(1), yield* one.isHit(2)], [true, false])
      yield* Effect.andThen(own.check(1), own.warm(1))
    })

  test("takes no shared entry that has missed a part of its notes", function* () {
    const w = yield* prepared
    const start = w.process({ table: busy, isShared: true })
    const [first, second, slow] = [yield* start, yield* start, yield* w.session()]
    yield* Effect.all([first.warm(2), second.warm(2), slow(`begin; ${bump}`)])
    // The entry sees the latest of the transactions, and not the earliest.
    yield* Effect.all([
      w.sql("update busy set n = 1 where grp = 3;".repeat(30)),
      first.warm(1),
      slow("commit"),
      second.check(1)
    ])
  })

  test("drops all if its notes are too many to count", function* () {
    const w = yield* prepared
    const one = yield* w.process()
    yield* Effect.all([one.warm(1), w.sql(`${bump.repeat(1001)} update items set n = 1`), one.check(1)])
  })

  test("keeps one tombstone, however often it is pruned", function* () {
    const w = yield* prepared
    yield* rotate(w, bump, 6)
    assert.strictEqual(yield* w.sql.count(`${log} where xid <= 0`), 2)
  })

  test("ends the entries of a table whose notes a long transaction has committed before a pruning", function* () {
    const w = yield* prepared
    const [one, long] = [yield* w.process(), yield* w.session()]
    yield* Effect.all([long("begin"), long.bump(1), w.sql.bump(2), one.warm(1)])
    yield* Effect.all([long("commit"), rotate(w, bump, 4), one.check(1)])
  })

  for (const [what, statement] of Object.entries({
    "has pruned without them": `delete from ${log} where xid > 0; update ${log}_pruned set gone = txid_current_snapshot(), next = txid_current_snapshot()`,
    "has emptied the log": `delete from ${log}_pruned; select ${log}_prune()`
  }))
    test(`relies on no tombstones after something ${what}`, function* () {
      const w = yield* prepared
      const one = yield* w.process()
      for (const periods of [0, 3]) {
        yield* Effect.all([rotate(w, bump, 3), one.warm(1), w.sql.bump(1), w.sql(statement)])
        yield* Effect.andThen(rotate(w, bump, periods), one.check(1))
      }
    })
})
