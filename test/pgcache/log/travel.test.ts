/** A database that goes back in time gives no old value, from memory or from the shared tier. Each test has its own servers. */
import { execFile } from "node:child_process"
import { join } from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Scope } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { freePort } from "../../support/ports.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { attach, type Body, bareOn, connect, log, lower, migrate, passSecond, settings, type World } from "./world.ts"

const prune = `select ${log}_prune()`

/** Serves a folder on a port, and gives the effect that stops the server. */
const serve = (folder: string, port: number, more: object = {}, signal: "SIGINT" | "SIGQUIT" = "SIGINT") =>
  Effect.gen(function* () {
    const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
    const served = Postgres.serve(folder, { ...settings, port: String(port), ...more }, signal)
    return { ...(yield* Scope.provide(served, scope)), stop: Scope.close(scope, Exit.void) }
  })

const answers = ({ sql }: World) => until("the server answers", Effect.isSuccess(sql("select")))

/** A server with a migrated database, and a process that uses the shared tier. */
const begin = (more: object = {}, signal?: "SIGQUIT") =>
  Effect.gen(function* () {
    const folder = yield* Postgres.copied
    const first = yield* serve(folder, yield* freePort, more, signal)
    const w = yield* Effect.tap(bareOn(first), migrate)
    const one = yield* w.process({ isShared: true })
    return {
      ...w,
      folder,
      first,
      one,
      url: first.url.replace(/postgres$/, w.database),
      /** Caches a write that the database will lose. */
      cacheDoomed: (on = w.sql) => Effect.all([on.burn(100), on.bump(1), one.warm(1), GhostDB.awaitIdle]),
      /** Another process comes first, and the transaction ids pass the lost ones. So no snapshot shows the event. */
      judge: Effect.all([answers(w), w.sql(prune), w.sql.burn(300), one.warm(1), w.sql.bump(1), one.warm(1)])
    }
  })

/** A folder with a base backup of a server. */
const backUp = ({ url }: Postgres.Server, ...more: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const folder = yield* Postgres.temporaryFolder
    yield* Postgres.client("pg_basebackup", "-D", join(folder, "data"), "-d", url, "-c", "fast", "--no-sync", ...more)
    if (Postgres.user !== undefined) yield* shell("chown", "-R", `${Postgres.user.uid}:${Postgres.user.gid}`, folder)
    return folder
  })

const shell = (program: string, ...args: ReadonlyArray<string>) =>
  Effect.promise(() => promisify(execFile)(program, args))

const dump = (url: string, ...more: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const file = join(yield* Postgres.temporaryFolder, "dump")
    return yield* Effect.as(Postgres.client("pg_dump", "-Fc", "-f", file, ...more, url), file)
  })

const test = (name: string, body: Body) =>
  it.live(name, () =>
    Effect.provide(Effect.scoped(Effect.gen(body) as Effect.Effect<void, unknown, GhostDB | Scope.Scope>), GhostDBTest)
  )

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL, no value is old after", () => {
  test("the start of an old copy of the data directory", function* () {
    const { cacheDoomed, first, folder, judge, port, ...w } = yield* begin()
    const copy = yield* Postgres.temporaryFolder
    yield* Effect.andThen(first.stop, shell("cp", "-Rp", join(folder, "data"), copy))
    const second = yield* serve(folder, port)
    yield* Effect.all([answers({ ...w, port }), w.sql(prune), cacheDoomed(), second.stop, serve(copy, port), judge])
  })

  test("a crash of a backend that loses commits, but keeps the server's start time", function* () {
    const w = yield* begin({ synchronous_commit: "off", bgwriter_delay: "10s" }, "SIGQUIT")
    const started = w.sql.value("pg_postmaster_start_time()::text")
    const [before, writer] = [
      yield* started,
      yield* w.sql.value("select pid from pg_stat_activity where backend_type = 'walwriter'")
    ]
    // Only this process of the test's own server would bring the commit to the disk.
    yield* w.sql("checkpoint")
    process.kill(writer, "SIGSTOP")
    yield* Effect.ensuring(
      w.cacheDoomed(),
      Effect.sync(() => process.kill(writer, "SIGKILL"))
    )
    const isLost = Effect.orElseSucceed(w.sql.value("select n = 0 from items where grp = 1"), () => false)
    yield* until("the commit is lost", isLost)
    assert.strictEqual(yield* started, before)
    yield* w.judge
  })

  test("a failover that loses commits", function* () {
    const w = yield* begin({}, "SIGQUIT")
    const standby = yield* backUp(w.first, "--write-recovery-conf")
    yield* Effect.all([w.cacheDoomed(), w.first.stop, serve(standby, w.port, { primary_conninfo: "" }), answers(w)])
    yield* Effect.andThen(w.sql("select pg_promote()"), w.judge)
  })

  test("a crash that erases the note of a prepared transaction", function* () {
    const w = yield* begin({}, "SIGQUIT")
    yield* w.sql("begin; update items set n = 5 where grp = 1; prepare transaction 'late'")
    yield* Effect.all([w.one.warm(1), w.first.stop, serve(w.folder, w.port), answers(w), w.sql(prune), w.one.warm(1)])
    yield* Effect.andThen(w.sql("commit prepared 'late'"), w.one.check(1))
  })

  test("a clone takes the database's name", function* () {
    const w = yield* begin()
    const admin = yield* connect(w.port, "postgres")
    const alone = (text: string) =>
      Effect.all([
        admin(`select pg_terminate_backend(pid) from pg_stat_activity where datname = '${w.database}'`),
        admin(text),
        answers(w)
      ])
    yield* Effect.andThen(alone(`create database clone template ${w.database}`), w.cacheDoomed())
    yield* alone(`alter database ${w.database} rename to former; alter database clone rename to ${w.database}`)
    yield* w.judge
  })

  test("a dump is restored in place, whole or only its data", function* () {
    const w = yield* begin()
    const [whole, data] = [yield* dump(w.url), yield* dump(w.url, "--data-only")]
    yield* Effect.all([w.cacheDoomed(), Postgres.client("pg_restore", "--clean", "-d", w.url, whole), w.judge])
    yield* Effect.andThen(w.cacheDoomed(), w.sql("alter table items disable trigger user; delete from items"))
    yield* Postgres.client("pg_restore", "--data-only", "--disable-triggers", "-d", w.url, data)
    yield* Effect.andThen(passSecond, w.judge)
  })

  test("a dump is restored into a younger cluster, whose log then has no note from the future", function* () {
    const w = yield* begin()
    yield* Effect.andThen(w.sql.burn(2000), w.sql.bump(2))
    const file = yield* dump(w.url)
    yield* Effect.andThen(w.cacheDoomed(), w.first.stop)
    const young = yield* serve(yield* Postgres.copied, w.port)
    yield* Effect.all([Postgres.client("pg_restore", "--create", "-d", young.url, file), answers(w), w.one.warm(1)])
    yield* until(Effect.map(w.sql.count(`${log} where xid > txid_current()`), (notes) => notes === 0))
    yield* w.judge
  })

  test("a commit that has waited for a synchronous standby, for which no pruning waits", function* () {
    yield* lower({ period: 50 })
    const w = yield* begin({}, "SIGQUIT")
    yield* Effect.all([w.one.warm(1), w.sql.burn(60), w.sql("alter system set synchronous_standby_names = 'absent'")])
    yield* w.sql("select pg_reload_conf()")
    const [writer, waiting] = [yield* w.session(), "pg_stat_activity where wait_event = 'SyncRep'"]
    // The setting reaches the commits a moment after it reaches the sessions.
    const writing = yield* Effect.forkChild(Effect.repeat(writer.bump(1), { until: () => writer.notices.length > 0 }))
    yield* until(Effect.map(w.sql.count(waiting), Boolean))
    const next = w.sql.value(`select next::text from ${log}_pruned`)
    const before = yield* next
    yield* until(Effect.zipWith(w.one.check(1), next, (_, now) => now !== before))
    yield* Effect.all([w.one.warm(1), w.sql(`select pg_cancel_backend(pid) from ${waiting}`), Fiber.join(writing)])
    yield* w.one.check(1)
  })

  test("reads on a standby, which warn once, and become hits when it is promoted", function* () {
    const w = yield* begin({}, "SIGQUIT")
    const standby = yield* serve(yield* backUp(w.first, "--write-recovery-conf"), yield* freePort, {}, "SIGQUIT")
    const [there, long] = [yield* attach(standby.port, w.database), yield* w.session()]
    const one = yield* there.process()
    const arrives = (grp: number) => until(there.sql.value(`select n = 1 from items where grp = ${grp}`))
    yield* Effect.all([
      long("begin"),
      long.bump(1),
      w.sql.bump(2),
      arrives(2),
      one.check(1),
      long("commit"),
      arrives(1)
    ])
    assert.isFalse(yield* one.check(1))
    yield* Effect.andThen(there.sql("select pg_promote()"), one.warm(1))
    assert.lengthOf(one.warnings(), 1)
    assert.match(one.warnings().join(), /all reads run their loads, because the server is a standby.*to the primary/)
  })
})
