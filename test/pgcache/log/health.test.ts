/** When a process cannot confirm, its reads load. One warning and a gauge say why, and hits return by themselves. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Series from "../../support/Series.ts"
import { bare, items, log, migrate, passSecond, suite, type World, world } from "./world.ts"

type Process = Effect.Success<ReturnType<World["process"]>>

const gauge = Effect.map(
  Series.all,
  (all) => all.find(({ labels, name }) => name === "ghostdb.pgcache.healthy" && labels.table === "items")?.count
)

/** Shows that a process serves no hit now, has warned once, and recovers after the remedy. */
const isMendedBy = (w: World, one: Process, warning: RegExp, remedy: Effect.Effect<unknown, unknown>) =>
  Effect.gen(function* () {
    for (let turn = 0; turn < 3; turn++) assert.isFalse(yield* Effect.andThen(w.sql.bump(1), one.check(1)))
    assert.strictEqual(yield* gauge, 0)
    yield* Effect.all([remedy, one.warm(1), w.sql.bump(1), one.warm(1)])
    assert.strictEqual(yield* gauge, 1)
    assert.lengthOf(one.warnings(), 1, one.warnings().join("\n"))
    assert.match(one.warnings().join(), warning)
  })

const noter = `ghostdb_log."ghostdb_log_note_${items.name}"`

const brokenTriggers =
  /reads of a table run their loads, because the triggers of .*items.* run the SQL of PgCache.migration/

suite("a process warns once, and hits again by itself, after", (test) => {
  test("an outage", function* () {
    const w = yield* world
    const one = yield* Effect.tap(w.process(), ({ warm }) => warm(1))
    one.line.refuse()
    const warning = /all reads run their loads, because PostgreSQL does not answer the layer: check the server/
    yield* isMendedBy(w, one, warning, Effect.sync(one.line.admit))
  })

  test("a server that falls silent", function* () {
    const w = yield* world
    const one = yield* Effect.tap(w.process({ timeout: "300 millis" }), ({ warm }) => warm(1))
    one.line.hold()
    yield* isMendedBy(w, one, /PostgreSQL does not answer the layer/, Effect.sync(one.line.release))
  })

  test("a locked log", function* () {
    const w = yield* world
    const [one, locker] = [yield* Effect.tap(w.process(), ({ warm }) => warm(1)), yield* w.session()]
    yield* locker(`begin; lock ${log}`)
    yield* isMendedBy(w, one, /because another session has locked the log: end its transaction/, locker("rollback"))
  })

  test("a missing migration", function* () {
    const w = yield* bare
    yield* isMendedBy(w, yield* w.process(), /has no log.*run the SQL of PgCache.migration/, migrate(w))
  })

  test("a migration that lacks the table", function* () {
    const w = yield* bare
    yield* w.sql(PgCache.migration([]))
    yield* isMendedBy(w, yield* w.process(), brokenTriggers, migrate(w))
  })

  test("a missing sequence, without which each write would drop all", function* () {
    const w = yield* world
    yield* w.sql(`drop sequence ${log}_last_prune`)
    yield* isMendedBy(w, yield* w.process(), /a part of it is missing: run the SQL of PgCache.migration/, migrate(w))
  })

  test("a missing right", function* () {
    const w = yield* world
    const user = yield* w.role("reader")
    const grant = w.sql(`grant execute on function ${log}_confirm, ${log}_prune to ${user}`)
    yield* isMendedBy(w, yield* w.process({ user }), /lacks a right: grant it usage .*execute on the functions/, grant)
  })

  for (const [cause, text] of Object.entries({
    "a disabled trigger": `alter table items disable trigger "ghostdb_log_update_${items.name}"`,
    "a replaced function": `create or replace function ${noter}() returns trigger language plpgsql as 'begin return null; end'`,
    "a function that runs with its writers' rights": `alter function ${noter} security invoker`
  })) {
    test(cause, function* () {
      const w = yield* world
      const one = yield* w.process()
      yield* Effect.all([one.warm(1), w.sql(text), passSecond])
      yield* isMendedBy(w, one, brokenTriggers, migrate(w))
    })
  }

  test("triggers whose owner can neither write a note nor record its loss", function* () {
    const w = yield* world
    const [one, owner, group] = [yield* w.process(), yield* w.role("owner"), yield* w.role("group")]
    yield* w.sql(`grant all on ${log}, ${log}_last_loss, ${log}_last_prune to ${group}; grant ${group} to ${owner};
      alter function ${noter} owner to ${owner}`)
    yield* Effect.all([one.warm(1), w.sql(`revoke ${group} from ${owner}`), passSecond])
    assert.match((yield* Effect.flip(migrate(w))).message, /the triggers would run as .*_owner, which may not write/)
    yield* isMendedBy(w, one, brokenTriggers, w.sql(`grant ${group} to ${owner}`))
  })
})
