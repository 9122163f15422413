/** What a layer needs of its connections, and that it leaves them as they were. */

import { assert } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import * as PgBouncer from "../../support/pgBouncer.ts"
import { poll, until } from "../../support/until.ts"
import { connect, run, Server, start } from "../support.ts"
import { attach, items, log, lower, passSecond, pool, suite, type World, world } from "./world.ts"

const sumOf = PgCache.query(
  "sum",
  (grp: number) =>
    Effect.map(run(`select sum(n)::int as n from items where grp = ${grp}`), ([row]) => Reflect.get(row!, "n")),
  { args: Schema.Number, schema: Schema.Number, ttl: "1 hour", reads: (grp) => [items.where({ grp })] }
)

/** An SQL client of Effect with one connection, and the function that runs an effect on it. */
const client = ({ database }: World) =>
  Effect.map(
    Effect.flatMap(Server, (server) => connect(server, database, { maxConnections: 1 })),
    (sql) => ({
      sql,
      on: <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.provideService(effect, SqlClient.SqlClient, sql)
    })
  )

const isPruned = ({ sql }: World) =>
  sql.value(`select txid_snapshot_xmax(txid_current_snapshot()) - txid_snapshot_xmax(next) < 50 from ${log}_pruned`)

suite("a layer", (test) => {
  test("on its own pool serves hits while the application's pool is full", function* () {
    const w = yield* world
    const [application, own] = [yield* client(w), yield* client(w)]
    const inProcess = yield* own.on(start(PgCache.layer([items])))
    const read = application.on(inProcess(sumOf(1)))
    yield* Effect.all([read, application.sql.reserve, w.sql.bump(2), read])
    assert.include(yield* inProcess(PgCache.stats), { hits: 1, loads: 1 })
  })

  for (const level of ["read committed", "repeatable read", "serializable"]) {
    test(`beside a pool of one connection under ${level} has no deadlock, prunes, and changes no setting`, function* () {
      const w = yield* Effect.andThen(lower({ period: 50 }), world)
      yield* w.sql(`alter database ${w.database} set default_transaction_isolation = '${level}'`)
      const { on, sql } = yield* client(w)
      const all = on(run("select name, setting from pg_settings where source <> 'override' or name ^@ 'transaction_'"))
      const before = yield* Effect.andThen(on(run("do 'begin end'")), all)
      const inProcess = yield* on(start(PgCache.layer([items], { timeout: "1 hour" })))
      const read = (grp: number) => on(inProcess(sumOf(grp)))
      const write = on(sql.withTransaction(Effect.andThen(run("update items set n = n + 1 where grp = 1"), read(1))))
      yield* Effect.all([
        read(2),
        w.sql.burn(60),
        Effect.all([write, read(1), write, read(3), write], { concurrency: 5 })
      ])
      yield* until(Effect.andThen(read(2), isPruned(w)))
      const { hits } = yield* inProcess(PgCache.stats)
      assert.deepStrictEqual([yield* read(2), (yield* inProcess(PgCache.stats)).hits, yield* read(1)], [0, hits + 1, 3])
      assert.deepStrictEqual([yield* all, yield* w.sql.count("pg_db_role_setting where setrole <> 0")], [before, 0])
    })
  }

  test("sends nothing before its first read or between reads, and its reads take no transaction id", function* () {
    const w = yield* world
    const [one, next] = [yield* w.process(), w.sql.value("txid_current_snapshot()::text")]
    const before = yield* next
    assert.strictEqual(one.line.state.connections, 0)
    yield* one.warm(1)
    const { sent } = one.line.state
    yield* passSecond
    assert.deepStrictEqual([one.line.state.sent, yield* one.isHit(1), yield* next], [sent, true, before])
  })

  test("prepares its confirmation on a direct connection of Effect SQL or pg", function* () {
    const w = yield* world
    const [{ on }, driver] = [yield* client(w), yield* pool(w.port, w.database, { max: 1 })]
    const [onClient, onDriver] = [yield* on(start(PgCache.layer([items]))), yield* w.process({ driver })]
    // Only a session itself can list its prepared statements, so the confirmation tells of its own.
    yield* w.inConfirmations(`if exists (select from pg_prepared_statements where statement ~ '_confirm' and not from_sql)
      then perform pg_advisory_lock(pg_backend_pid()); end if`)
    const prepared = w.sql.count(`pg_locks where locktype = 'advisory' and objid = pid`)
    yield* poll(Effect.andThen(on(onClient(sumOf(1))), prepared), (count) => count > 0)
    const before = yield* prepared
    yield* poll(Effect.andThen(onDriver.read(1), prepared), (count) => count > before)
  })

  test("gives its connection back while reads go on, and when they end", function* () {
    const w = yield* world
    const driver = yield* pool(w.port, w.database)
    const [one, released] = [yield* w.process({ driver }), { times: 0 }]
    driver.on("release", () => released.times++)
    while (released.times < 5) yield* one.read(1)
    yield* until(() => driver.idleCount === driver.totalCount)
  })

  test(
    "works behind PgBouncer's transaction mode, as does the migration",
    function* () {
      const direct = yield* Effect.andThen(lower({ period: 50 }), world)
      yield* direct.sql(`alter database ${direct.database} set default_transaction_isolation = serializable`)
      const w = yield* attach((yield* PgBouncer.before(yield* Server)).port, direct.database)
      yield* Effect.andThen(w.sql(PgCache.removal(items)), w.sql(PgCache.migration([items])))
      const all = yield* Effect.replicateEffect(w.process(), 4)
      const each = <A, E>(f: (one: (typeof all)[number]) => Effect.Effect<A, E>) =>
        Effect.forEach(all, f, { concurrency: "unbounded" })
      yield* Effect.andThen(
        each((one) => one.warm(2)),
        direct.sql.burn(60)
      )
      yield* Effect.repeat(
        Effect.andThen(
          w.sql.bump(1),
          each((one) => one.warm(1))
        ),
        { times: 3 }
      )
      yield* until(isPruned(direct))
      assert.deepStrictEqual(yield* each((one) => one.isHit(2)), [true, true, true, true])
      assert.deepStrictEqual(
        all.flatMap((one) => one.warnings()),
        []
      )
    },
    PgBouncer.isInstalled
  )

  test("needs only the right to two functions, which nobody else has", function* () {
    const w = yield* Effect.andThen(lower({ period: 50 }), world)
    const [user, stranger] = [yield* w.role("reader"), yield* w.role("stranger")]
    yield* w.sql(`grant execute on function ${log}_confirm, ${log}_prune to ${user}`)
    const one = yield* w.process({ user })
    yield* Effect.all([one.warm(1), w.sql.bump(1), w.sql.burn(60), one.warm(1), until(isPruned(w))])
    assert.deepStrictEqual(one.warnings(), [])
    for (const [role, text] of [
      [stranger, `select ${log}_confirm(null, null, null)`],
      [stranger, `select ${log}_prune()`],
      [user, `table ${log}`],
      [user, `delete from ${log}`],
      [user, `select setval('${log}_last_loss', 1)`]
    ] as const)
      assert.strictEqual((yield* Effect.flip(w.sql(`set local role ${role}; ${text}`))).code, "42501", text)
  })
})
