/** The option `migrate`. */
import { assert, it } from "@effect/vitest"
import { PGlite } from "@electric-sql/pglite"
import { Effect, Exit, Fiber, Layer, type Scope } from "effect"
import { GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import { limits } from "../../../src/pgcache/log/Migrator.ts"
import * as Format from "../../../src/pgcache/sql/Format.ts"
import { advisoryKey } from "../../../src/tables/triggers/LockRetries.ts"
import * as PgBouncer from "../../support/pgBouncer.ts"
import { poll, until } from "../../support/until.ts"
import { changing } from "../../support/withLimits.ts"
import { type Application, application, clients, closing, pgOptions, type Target } from "../connect/applications.ts"
import { Server } from "../support.ts"
import * as Line from "./Line.ts"
import { bare, createItems, items, suite, type World } from "./world.ts"

const sumIn = (table: string, where = "grp = 1") => `select sum(n)::int as n from ${table} where ${where}`
const sum = sumIn("items")

/** The start waits for its pass however slow the machine is, and so hangs if that does. */
const quickly = changing(limits, { start: 3_600_000, interval: 200, firstPause: 20, longestPause: 300 })

const world = Effect.andThen(quickly, bare)

const migrating = (target: Target, tables: Parameters<typeof application>[1] = ["items"], open = clients.pg) =>
  Effect.flatMap(open(target), (client) => application(client, tables, { migrate: true }))

const triggersOn = ({ sql }: World, table = "items", state = "true") =>
  sql.count(`pg_trigger where tgrelid = to_regclass('${table}') and tgname ^@ 'ghostdb_' and ${state}`)

/** It changes with each change of an installed function or trigger. */
const installed = ({ sql }: World): Effect.Effect<string, unknown> =>
  sql.value(`select string_agg(stamp, ' ' order by stamp) from (
    select concat(oid, ':', xmin) from pg_proc where proname ^@ 'ghostdb_'
    union all select concat(oid, ':', xmin) from pg_trigger where tgname ^@ 'ghostdb_') as found (stamp)`)

/** Reads until the layer has migrated a table that is made now, so that it has also looked at all others again. */
const awaitPass = (w: World, app: Application, table: string) =>
  Effect.andThen(w.sql(createItems(table)), app.warm(sumIn(table)))

const warned = (app: Application, part: string, text = sum) =>
  until(
    `a warning says "${part}"`,
    Effect.map(Effect.exit(app.read(text)), () => app.warnings(part).length > 0)
  )

/** Reads until an entry outlives a write, which must then be of other rows. */
const outlives = (app: Application, text: string, write: Effect.Effect<unknown, unknown>) =>
  until(`"${text}" outlives a write`, Effect.andThen(Effect.all([app.warm(text), write]), app.isHit(text)))

/** Writes and reads until the scope closes. It gives an effect that fails if a write has, or a value was old. */
const traffic = Effect.fnUntraced(function* (
  w: World,
  apps: ReadonlyArray<Application>,
  tables: ReadonlyArray<string>
) {
  const [writer, counts] = [yield* w.session(), { rounds: 0 }]
  const round = Effect.fnUntraced(function* (table: string) {
    const [written] = yield* writer(`update ${table} set n = n + 1 where grp = 1 returning n`)
    for (const app of [...apps, ...apps]) assert.deepStrictEqual(yield* app.read(sumIn(table)), [written], table)
    counts.rounds++
  })
  // Only the table "extra" comes and goes.
  const isGone = (error: unknown): boolean =>
    Object(error).code === "42P01" || (error instanceof Error && isGone(error.cause))
  const rounds = Effect.forEach(tables, (table) =>
    Effect.catchIf(
      round(table),
      (error) => table === "extra" && isGone(error),
      () => Effect.void
    )
  )
  const fiber = yield* Effect.forkScoped(Effect.forever(rounds))
  return <A, E>(step: Effect.Effect<A, E, Scope.Scope>) => {
    const more = Effect.flatMap(
      Effect.sync(() => counts.rounds),
      (before) => until(() => counts.rounds > before + 4)
    )
    return Effect.raceFirst(Effect.andThen(step, more), Fiber.join(fiber))
  }
})

suite("a layer with migrate", (test) => {
  for (const [name, open] of Object.entries(clients)) {
    test(`on ${name} installs all at its start, and hits from its second read on`, function* () {
      const w = yield* world
      const app = yield* migrating({ ...w, max: 1 }, ["items"], open)
      assert.isAbove(yield* triggersOn(w), 0)
      assert.deepStrictEqual([yield* app.isHit(sum), yield* app.isHit(sum), app.warnings()], [false, true, []])
    })

    test(`on ${name} follows a table, an index and a column under traffic`, function* () {
      const w = yield* world
      yield* w.sql("create index on items (grp)")
      const app = yield* migrating(w, ["items", "extra"], open)
      const during = yield* traffic(w, [app, yield* migrating(w, ["items", "extra"], open)], ["items", "extra"])
      const other = (where: string) => sumIn("items", where)
      const narrows = (where: string) => outlives(app, other(where), w.sql.bump(3))
      for (const [ddl, recovered] of [
        [`${createItems("extra")}; create index on extra (grp)`, app.warm(sumIn("extra", "grp = 2"))],
        ["alter table items add tag int default 0; update items set tag = grp", narrows("grp = 2")],
        ["create index concurrently by_tag on items (tag)", narrows("tag = 2")],
        ["alter index by_tag rename to by_label", narrows("tag = 2")],
        ["alter table items rename tag to label", narrows("label = 2")],
        ["drop index by_label", narrows("grp = 2")],
        ["create index on items (label)", narrows("label = 2")],
        ["alter table items drop label", narrows("grp = 2")],
        ["alter table extra rename to old", narrows("grp = 2")],
        [`${createItems("extra")}; create index on extra (grp)`, app.warm(sumIn("extra", "grp = 2"))],
        ["select", poll(triggersOn(w, "old"), (count) => count === 0)],
        ["drop table extra", narrows("grp = 2")],
        ["alter table old rename to extra", app.warm(sumIn("extra", "grp = 2"))]
      ] as const)
        yield* during(Effect.andThen(w.sql(ddl), Effect.asVoid(recovered)))
    })

    test(`on ${name} starts although the server refuses it, and migrates later`, function* () {
      const w = yield* world
      const line = yield* Effect.tap(Line.to(w.port), (line) => Effect.sync(line.refuse))
      // postgres.js tries to connect for half a minute.
      limits.start = 100
      const app = yield* migrating({ ...w, port: line.port }, ["items"], open)
      yield* until(() => line.state.connections > 0)
      line.admit()
      yield* until(Effect.orElseSucceed(app.isHit(sum), () => false))
    })
  }

  test("follows a new partition, and a log that is dropped", function* () {
    const w = yield* world
    yield* w.sql("create table parts (grp int, n int) partition by list (grp)")
    const app = yield* migrating(w, ["parts"])
    yield* w.sql("create table part partition of parts for values in (1); insert into part values (1, 1)")
    yield* Effect.all([app.warm(sumIn("parts")), w.sql("drop schema ghostdb_log cascade; update part set n = 2")])
    yield* app.warm(sumIn("parts"))
    assert.deepStrictEqual(yield* app.read(sumIn("parts")), [{ n: 2 }])
  })

  test("starts on an empty database, and migrates a table that appears while nobody reads", function* () {
    const w = yield* Effect.tap(world, ({ sql }) => sql("drop table items"))
    // The passes must outlast a slow machine.
    Object.assign(limits, { firstPause: 500, longestPause: 60_000 })
    const app = yield* migrating(w)
    assert.deepStrictEqual([app.warnings(), yield* installed(w)], [[], null])
    yield* w.sql(createItems())
    yield* poll(triggersOn(w), (count) => count > 0)
    yield* app.warm(sum)
  })

  test("migrates the others beside a missing table, a view and a wrong declaration, and names each", function* () {
    const w = yield* world
    yield* w.sql(`create view shown as select 1; ${createItems("wrong")}`)
    const app = yield* migrating(w, ["absent", "shown", PgCache.table("wrong", { nothing: "text" }), "items"])
    yield* Effect.all([app.warm(sum), warned(app, "it does not exist")])
    for (const part of ["absent", "shown", "names the column"]) assert.lengthOf(app.warnings(part), 1, part)
  })

  for (const [what, text] of [
    ["an open write", "update items set n = 1 where grp = 9"],
    ["an exclusive lock", "lock table items"],
    ["another migration", "select pg_advisory_xact_lock(hashtext('ghostdb_outbox'))"]
  ] as const) {
    test(`starts beside ${what}, asks for no lock meanwhile, and migrates afterwards`, function* () {
      const w = yield* world
      const [holder, line] = [yield* w.session(), yield* Line.to(w.port)]
      yield* Effect.all([w.sql(createItems("free")), holder(`begin; ${text}`)])
      const app = yield* migrating({ ...w, port: line.port }, ["items", "free"])
      const waiting = w.sql.count("pg_locks where not granted")
      yield* until(
        Effect.map(Effect.andThen(app.read(sumIn("free")), waiting), (count) => {
          assert.strictEqual(count, 0)
          return app.warnings("a long transaction").length > 0
        })
      )
      if (what !== "another migration") yield* app.warm(sumIn("free"))
      yield* Effect.all([holder("commit"), app.warm(sum), app.warm(sumIn("free"))])
    })
  }

  test("migrates a table that short transactions hold at all times", function* () {
    const w = yield* world
    for (const grp of [7, 8, 9]) {
      const write = (yield* w.session())(`update items set n = n + 1 where grp = ${grp}; select pg_sleep(0.05)`)
      yield* Effect.forkScoped(Effect.forever(write))
    }
    const app = yield* Effect.andThen(w.sql("select pg_sleep(0.1)"), migrating(w))
    yield* poll(Effect.andThen(app.read(sum), triggersOn(w)), (count) => count > 0)
  })

  test("is safe in many processes that start together", function* () {
    const w = yield* world
    const tables = ["items", "second", "third"]
    yield* w.sql(`${createItems("second")}; ${createItems("third")}`)
    const starts = [1, 2, 3].flatMap((turn) =>
      Object.values(clients).map((open) => migrating(w, turn === 2 ? tables.toReversed() : tables, open))
    )
    const apps = yield* Effect.all(starts, { concurrency: "unbounded" })
    for (const app of apps) yield* Effect.forEach(tables, (table) => app.warm(sumIn(table)))
    const before = yield* installed(w)
    yield* w.sql(PgCache.migration(tables))
    assert.deepStrictEqual([yield* installed(w), apps.flatMap((app) => app.warnings("has failed"))], [before, []])
  })

  test("leaves a disabled trigger alone, also at a start, until it is enabled", function* () {
    const w = yield* world
    const first = yield* migrating(w, ["items", "later"])
    const all = yield* triggersOn(w)
    yield* w.sql("alter table items disable trigger user; create index on items (grp)")
    const second = yield* migrating(w)
    yield* Effect.all([awaitPass(w, first, "later"), warned(second, "is disabled"), w.sql.bump(1)])
    assert.deepStrictEqual(
      [yield* triggersOn(w, "items", "tgenabled = 'D'"), yield* first.read(sum)],
      [all, [{ n: 1 }]]
    )
    yield* w.sql("alter table items enable trigger user")
    yield* outlives(second, sum, w.sql.bump(2))
  })

  test("counts the loads of a table whose triggers do not work as unmigrated, also through a join", function* () {
    const w = yield* world
    yield* w.sql(`${createItems("others")}; ${PgCache.migration(["items", "others"])}`)
    yield* w.sql("alter table items disable trigger user")
    for (const text of [sum, "select items.n from others join items on items.id = others.n where others.id = 1"]) {
      const app = yield* migrating(w, ["items", "others"])
      const reasons = Effect.map(Effect.andThen(app.read(text), app.stats), ({ queries }) => queries[0]?.notStored)
      const counted = yield* poll(reasons, (found) => (found?.inner ?? found?.unmigrated) !== undefined)
      assert.deepStrictEqual([counted?.inner, counted?.unmigrated], [undefined, 1], text)
    }
  })

  const audited = (target: Target, tables: ReadonlyArray<string>) =>
    Effect.flatMap(clients.pg(target), (client) => application(client, tables, { migrate: true, audit: true }))

  for (const [what, lock] of [
    ["another process's migration", `select pg_advisory_xact_lock(${advisoryKey})`],
    ["a writer", "update items set n = n"]
  ] as const)
    test(`fails no audit while its migration waits for ${what}`, function* () {
      const w = yield* world
      const other = yield* w.session()
      yield* other(`begin; ${lock}`)
      const app = yield* audited(w, ["items"])
      yield* Effect.replicateEffect(app.read(sum), 3)
      yield* Effect.andThen(other("commit"), app.warm(sum))
    })

  test("fails no audit while a migration runs that has outlasted the start", function* () {
    const w = yield* world
    yield* w.sql(`${PgCache.migration([])};
      create function slow() returns event_trigger language plpgsql as 'begin perform pg_sleep(0.3); end';
      create event trigger slow on ddl_command_start when tag in ('CREATE TRIGGER') execute function slow()`)
    limits.start = 1
    yield* (yield* audited(w, ["items"])).warm(sum)
  })

  for (const [what, ddl] of [
    ["is missing", "select"],
    ["cannot be migrated", "create view other as select 1"]
  ] as const)
    test(`fails an audit if a table ${what}`, function* () {
      const w = yield* world
      yield* w.sql(ddl)
      const app = yield* audited(w, ["items", "other"])
      const failed = yield* poll(Effect.exit(app.read(sum)), Exit.isFailure)
      assert.include(String(failed), 'the triggers of the table "other" are missing')
      assert.isTrue(Exit.isFailure(yield* Effect.exit(app.stop)))
    })

  test("leaves a trigger alone that is disabled while its statement waits", function* () {
    const w = yield* world
    yield* w.sql(`${PgCache.migration(["items"])}; create index on items (grp)`)
    // This holds the statement back at its first DDL, which precedes the table's step.
    yield* w.sql(`drop function ghostdb_log.ghostdb_log_prune;
      create function hold() returns event_trigger language plpgsql set lock_timeout = 0
        as 'begin perform pg_advisory_xact_lock(1); end';
      create event trigger hold on ddl_command_start when tag in ('CREATE FUNCTION') execute function hold()`)
    const operator = yield* w.session()
    yield* operator("select pg_advisory_lock(1)")
    const starting = yield* Effect.forkChild(migrating(w))
    yield* poll(w.sql.count("pg_locks where not granted"), (count) => count > 0)
    yield* operator("alter table items disable trigger user")
    yield* Effect.andThen(operator("select pg_advisory_unlock(1)"), Fiber.join(starting))
    assert.strictEqual(yield* triggersOn(w, "items", "tgenabled <> 'D'"), 0)
  })

  test("under a role that does not own the table changes nothing, and hits once the owner has migrated", function* () {
    const w = yield* world
    const user = yield* w.role("app")
    yield* w.sql(`grant all on items to ${user}; grant create on database ${w.database} to ${user}`)
    const app = yield* migrating({ ...w, user })
    yield* warned(app, "does not own it")
    assert.deepStrictEqual(
      [yield* w.sql.value("to_regnamespace('ghostdb_log')"), app.warnings("migrat").length],
      [null, 1]
    )
    yield* w.sql(`${PgCache.migration(["items"])};
      grant execute on function ghostdb_log.ghostdb_log_confirm, ghostdb_log.ghostdb_log_prune to ${user}`)
    yield* app.warm(sum)
    const next = yield* migrating({ ...w, user })
    assert.deepStrictEqual([yield* next.warm(sum), next.warnings("migrat")], [undefined, []])
  })

  test("under an owner that may not create the log warns once, backs off, and succeeds after the grant", function* () {
    const w = yield* world
    const user = yield* w.role("owner")
    yield* w.sql(`alter table items owner to ${user}; create sequence attempts;
      create function count_attempt() returns event_trigger language plpgsql security definer
        as 'begin perform nextval(''public.attempts''); end';
      create event trigger attempts on ddl_command_start when tag in ('CREATE SCHEMA') execute function count_attempt()`)
    Object.assign(limits, { interval: 0, firstPause: 3_600_000, longestPause: 3_600_000 })
    const app = yield* migrating({ ...w, user }, ["items", "absent"])
    yield* warned(app, "it does not exist")
    yield* Effect.replicateEffect(app.read(sum), 50)
    const attempts = yield* w.sql.value("select last_value::int from attempts")
    assert.deepStrictEqual([attempts, app.warnings("permission denied").length], [1, 1])
    yield* quickly
    const other = yield* Effect.andThen(app.stop, migrating({ ...w, user }))
    yield* Effect.andThen(w.sql(`grant create on database ${w.database} to ${user}`), other.warm(sum))
  })

  test("keeps the declarations of another release, which keeps its own", function* () {
    const w = yield* world
    yield* w.sql(createItems("dropped"))
    const old = yield* migrating(w, [items, "dropped", "first"])
    const next = yield* migrating(w, ["items", PgCache.table("items", { id: "integer" }), "second"])
    yield* Effect.all([awaitPass(w, old, "first"), awaitPass(w, next, "second")])
    const before = yield* installed(w)
    const again = yield* migrating(w, [items, "dropped"])
    yield* Effect.all([old.warm(sum), old.warm(sumIn("dropped")), next.warm(sum), again.warm(sum)])
    assert.strictEqual(yield* installed(w), before)
  })

  /** Gives each installed function the comment of another format. */
  const reformat = ({ sql }: World, format: number) =>
    sql(`do $$ declare text text; begin
      for text in select pg_get_functiondef(oid) from pg_proc where strpos(prosrc, '${Format.comment}') > 0 loop
        execute replace(text, '${Format.comment}', '${Format.comment.replace(/\d+$/, String(format))}');
      end loop; end $$`)
  const ofFormat = ({ sql }: World) => sql.count(`pg_proc where strpos(prosrc, '${Format.comment}') > 0`)

  test("replaces the functions of an earlier release, and never those of a later one", function* () {
    const w = yield* world
    const app = yield* migrating(w, ["items", "later"])
    const all = yield* ofFormat(w)
    yield* reformat(w, Format.current - 1)
    yield* poll(Effect.andThen(app.read(sum), ofFormat(w)), (count) => count === all)
    yield* reformat(w, Format.current + 1)
    const other = yield* migrating(w)
    yield* Effect.all([app.warm(sum), other.warm(sum)])
    assert.deepStrictEqual([all > 0, yield* ofFormat(w)], [true, 0])
  })

  test("sends nothing while nobody reads, and runs no DDL without the option", function* () {
    const w = yield* world
    const [line, plain] = [yield* Line.to(w.port), yield* application(yield* clients.pg(w), ["items"])]
    yield* warned(plain, "has no log")
    assert.isNull(yield* installed(w))
    yield* migrating({ ...w, port: line.port })
    const { sent } = line.state
    yield* Effect.andThen(plain.warm(sum), Effect.sleep(3 * limits.interval))
    assert.strictEqual(line.state.sent, sent)
  })

  test("serves layerShared, a pool of the layer's own and another schema", function* () {
    const w = yield* world
    const driver = yield* closing(() => new pg.Pool(pgOptions({ ...w, max: 2 })))
    const shared = PgCache.layerShared(["items"], { driver, migrate: true, schema: "notes" })
    const layer = () => Layer.orDie(Layer.provide(shared, GhostDBTest))
    const app = yield* application({ ...(yield* clients.pg(w)), layer }, [])
    yield* app.warm(sum)
    assert.deepStrictEqual([yield* w.sql.value("to_regnamespace('ghostdb_log')"), app.warnings("migrat")], [null, []])
  })

  test(
    "works behind PgBouncer's transaction mode, under serializable",
    function* () {
      const w = yield* world
      yield* w.sql(`alter database ${w.database} set default_transaction_isolation = serializable`)
      const app = yield* migrating({ ...w, port: (yield* PgBouncer.before(yield* Server)).port })
      yield* Effect.andThen(w.sql("create index on items (grp)"), outlives(app, sum, w.sql.bump(2)))
    },
    PgBouncer.isInstalled
  )
})

it.live("on PGlite, migrates a table that the program creates before its first read", () =>
  Effect.gen(function* () {
    const db = yield* Effect.acquireRelease(
      Effect.promise(() => PGlite.create()),
      (db) => Effect.promise(() => db.close())
    )
    const driver = PgCache.driver(db)
    const run = (text: string) => Effect.promise(async () => (await driver.query<Record<string, unknown>>(text)).rows)
    const layer = () => PgCache.layer(["items"], { driver, migrate: true })
    const app = yield* Effect.andThen(quickly, application({ run, reserve: Effect.void, layer }, []))
    yield* Effect.promise(() => driver.exec(createItems()))
    yield* Effect.all([app.warm(sum), run("update items set n = 2")])
    assert.deepStrictEqual([yield* app.read(sum), app.warnings("migrat")], [[{ n: 2 }], []])
  })
)
