/** Declared tables follow the database, also when no process has watched it, and a deploy keeps their entries. */
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { assert, describe, it, layer } from "@effect/vitest"
import { Clock, Duration, Effect, Latch, Layer, Schedule } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as ReservedKeys from "../../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../../src/core/backend/Service.ts"
import * as LostCommits from "../../../../src/outbox/check/LostCommits.ts"
import * as Names from "../../../../src/outbox/declare/Names.ts"
import * as CountingProxy from "../../../support/CountingProxy.ts"
import * as Postgres from "../../../support/postgres.ts"
import { until } from "../../../support/until.ts"
import { create, entries, inService, isCached, members, role, serve, warm } from "../../roles.ts"
import {
  connect,
  isolated,
  isStarted,
  noPolls,
  notes,
  outage,
  run,
  Server,
  serverLayer,
  value,
  withoutPeriods
} from "../../support.ts"
import { withLimits } from "../../timeLimits.ts"

const promote = run("update members set role = 'admin'")

/** A process caches the user as an admin, and ends. */
const cacheAdmin = inService(Effect.all([promote, Outbox.awaitApplied, warm]))

const on = (server: Postgres.Server, database = "postgres") =>
  Effect.provideServiceEffect(SqlClient.SqlClient, connect(server, database))

/** Dumps the test's database, and gives the effect that restores it. */
const dump = Effect.gen(function* () {
  const url = (yield* Server).url.replace(/postgres$/, yield* value("current_database()"))
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => mkdtempSync(join(tmpdir(), "dump-"))),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  )
  yield* Postgres.client("pg_dump", "-Fc", "-f", join(folder, "dump"), url)
  return Postgres.client("pg_restore", "--clean", "-d", url, join(folder, "dump"))
})

const demote = "update members set role = 'reader'"

const withoutTriggers = run("alter table members disable trigger all", demote, "alter table members enable trigger all")

const markKey = ReservedKeys.ofOutbox(Names.queue(members.name))

const backend = Effect.map(GhostDB, Service.backendOf)

const retried = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.retry(effect, Schedule.spaced(20))

it.effect("a moment in which every query is refused does not switch off the signs of another history", () =>
  Effect.gen(function* () {
    const withHistory = LostCommits.make()
    const refused = () => Effect.fail({ code: "XX000" })
    const expression = withHistory(() => Effect.succeed([]), Effect.succeed)
    const before = yield* expression
    yield* Effect.flip(withHistory(refused, refused))
    // A pooler may let one query through before it refuses again.
    const answersOnce = (text: string) => (text === "select 1" ? Effect.succeed([]) : refused())
    yield* Effect.flip(withHistory(answersOnce, refused))
    assert.strictEqual(yield* Effect.suspend(() => withHistory(() => Effect.succeed([]), Effect.succeed)), before)
  })
)

it.effect("a sign that the server refuses switches off no other sign", () =>
  Effect.gen(function* () {
    const signsWithout = (refused: string) => {
      const send = (text: string): Effect.Effect<string, { readonly code: string }> =>
        text.includes(refused) ? Effect.fail({ code: "42501" }) : Effect.succeed(text)
      const expression = LostCommits.make()((text) => Effect.flatMap(send(text), () => Effect.succeed([])), send)
      return Effect.map(expression, (text) => text.match(/\b(?:startedAt|recovery|database|address|branch)\b/g)?.join())
    }
    assert.strictEqual(yield* signsWithout("pg_last_wal_replay_lsn"), "startedAt,database,address,branch")
    assert.strictEqual(yield* signsWithout("inet_server_addr"), "startedAt,recovery,database,branch")
  })
)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a declared table", (it) => {
    it.effect("has no old value after a restore, not even at the first read", () =>
      Effect.gen(function* () {
        yield* Effect.all([create(), inService(warm)])
        const restore = yield* dump
        yield* Effect.all([cacheAdmin, restore])
        assert.strictEqual(yield* inService(role), "reader")
      }).pipe(isolated())
    )

    it.effect("has none after changes that have left no record, or whose records are gone", () =>
      Effect.gen(function* () {
        yield* create()
        const changes = {
          "disabled triggers": withoutTriggers,
          "a lost note": run(
            `alter table ${notes} rename to away`,
            demote,
            "alter table ghostdb.away rename to ghostdb_outbox"
          ),
          "a truncated outbox": run(demote, `truncate ${notes}`),
          "an evicted mark": Effect.all([
            run(demote, `delete from ${notes}`),
            Effect.flatMap(backend, (cache) => cache.delete([markKey]))
          ])
        }
        for (const [name, change] of Object.entries(changes)) {
          yield* Effect.all([cacheAdmin, change])
          const read = Effect.andThen(Layer.build(Outbox.layer([members], noPolls)), role)
          assert.strictEqual(yield* Effect.scoped(read), "reader", name)
        }
      }).pipe(isolated())
    )

    it.effect("has none after a partition has come or gone, whichever declaration has met that", () =>
      Effect.gen(function* () {
        yield* run(
          "create table members (id int, role text) partition by list (role)",
          "create table readers partition of members for values in ('reader')",
          "create table admins (id int, role text)",
          "insert into readers values (7, 'reader')",
          "insert into admins values (7, 'admin')"
        )
        const attach = "alter table members attach partition admins for values in ('admin')"
        const after = (statement: string, table: Outbox.Rule = members) =>
          Effect.scoped(
            Effect.all([run(statement), Layer.build(Outbox.layer([table], noPolls))]).pipe(
              Effect.andThen(Effect.tap(role, () => warm))
            )
          )
        const other = Outbox.table("members", { id: "integer", role: "text" })
        yield* inService(warm, [members, other])
        assert.strictEqual(yield* after(attach, other), "admin")
        assert.strictEqual(yield* after("alter table members detach partition admins"), "reader")
        assert.strictEqual(yield* after("drop table readers"), "nobody")
      }).pipe(isolated())
    )

    it.effect("has none in a copy of its database, or back in the original", () =>
      Effect.gen(function* () {
        const server = yield* Server
        const inDatabase = <A, E, R>(name: string, effect: Effect.Effect<A, E, R>) =>
          Effect.scoped(on(server, name)(effect))
        yield* run("create database original")
        yield* inDatabase("original", Effect.andThen(create(), inService(warm)))
        yield* run("create database copy template original")
        yield* inDatabase("original", cacheAdmin)
        assert.strictEqual(yield* inDatabase("copy", inService(Effect.tap(role, () => warm))), "reader")
        assert.strictEqual(yield* inDatabase("original", inService(role)), "admin")
      }).pipe(isolated())
    )

    it.effect("has none when the cache is away at the start, nor has a near cache", () =>
      Effect.gen(function* () {
        yield* Effect.all([create(), cacheAdmin, withoutTriggers])
        const heal = yield* outage
        yield* withLimits({ startup: 50 }, Layer.build(Outbox.layer([members], noPolls)))
        yield* heal
        assert.strictEqual(yield* retried(role), "reader")
        yield* until(isCached())
        assert.strictEqual(yield* role, "reader")
      }).pipe(
        Effect.scoped,
        Effect.provide(NearCache.layer({ capacity: 100, ttl: "1 hour", consistent: false })),
        isolated()
      )
    )

    for (const [what, change] of Object.entries({
      "a change without a note": withoutTriggers,
      "a note": run(demote)
    })) {
      it.effect(`has none after ${what}, while the cache takes reads but no invalidation`, () =>
        Effect.gen(function* () {
          const client = yield* GhostDB
          const isUp = yield* Latch.make(true)
          const slow: typeof client = {
            ...client,
            put: (key, ...rest) =>
              (key.includes("tag:") ? isUp.await : Effect.void).pipe(Effect.andThen(client.put(key, ...rest)))
          }
          yield* Effect.gen(function* () {
            yield* Effect.all([create(), cacheAdmin, change, isUp.close])
            yield* withLimits({ startup: 50 }, Layer.build(Outbox.layer([members], noPolls)))
            // The layer must not take the end of its wait at the start for the end of the invalidation.
            for (const pause of [0, 300]) assert.strictEqual(yield* Effect.delay(role, pause), "reader")
            yield* Effect.all([isUp.open, until(isCached())])
          }).pipe(Effect.ensuring(isUp.open), Effect.scoped, Effect.provideService(GhostDB, slow))
        }).pipe(isolated())
      )
    }

    it.effect("has none after a failover or a crash has lost commits, with a running process or without", () =>
      Effect.gen(function* () {
        const primary = yield* Postgres.startCopy({})
        yield* Effect.scoped(on(primary)(Effect.andThen(create(), inService(warm))))
        const [first, second] = yield* Effect.all([Postgres.replicaOf(primary), Postgres.replicaOf(primary)])
        for (const standby of [first, second]) yield* Effect.scoped(on(standby)(run("select pg_promote()")))
        yield* Effect.scoped(on(primary)(cacheAdmin))
        assert.strictEqual(yield* Effect.scoped(on(first)(inService(role))), "reader")

        const address = { ...primary }
        const { server } = yield* CountingProxy.before(address)
        yield* Effect.gen(function* () {
          yield* Effect.all([serve(), promote, Outbox.awaitApplied, warm])
          address.port = second.port
          const others =
            "select pg_terminate_backend(pid) from pg_stat_activity where usename = user and datname is not null and pid <> pg_backend_pid()"
          yield* Effect.scoped(on(primary)(run(others)))
          yield* retried(Outbox.awaitApplied)
          assert.strictEqual(yield* retried(role), "reader")
        }).pipe(Effect.scoped, on(server), Effect.scoped)

        // After a backend's crash the server recovers, without a new start.
        const before = yield* Effect.scoped(on(first)(inService(warm)))
        const recovered = Effect.scoped(on(first)(value("pg_last_wal_replay_lsn()")))
        const position = yield* recovered
        const checkpointer = "select pid from pg_stat_activity where backend_type = 'checkpointer'"
        process.kill(Number(yield* Effect.scoped(on(first)(value(checkpointer)))), "SIGKILL")
        yield* until(Effect.map(retried(recovered), (now) => now !== position))
        assert.notDeepEqual(yield* Effect.scoped(on(first)(inService(entries))), before)
      }).pipe(isolated())
    )

    it.effect("keeps its entries through deploys, also of many processes and beside other declarations", () =>
      Effect.gen(function* () {
        const others = [Outbox.table("members", { role: "text" }), Outbox.table("members", { id: "text" })]
        yield* run(
          "create role deployer login",
          "grant all on schema public to deployer",
          `grant all on database ${yield* value("current_database()")} to deployer`,
          // A hosted service may refuse a function, or lack it.
          "revoke execute on function pg_last_wal_replay_lsn() from public"
        )
        const server = yield* Server
        const asDeployer = on(
          { ...server, url: server.url.replace("postgres@", "deployer@") },
          yield* value("current_database()")
        )
        yield* Effect.gen(function* () {
          yield* run(
            "create table members (id int, role text) partition by list (id)",
            "create table rest partition of members default"
          )
          for (const table of others) yield* inService(isStarted, [table])
          const before = yield* inService(warm)
          const deploys = [members, ...others, members].map((table) => serve([table]))
          yield* Effect.scoped(Effect.andThen(Effect.all(deploys, { concurrency: "unbounded" }), isStarted))
          assert.deepStrictEqual(yield* inService(warm), before)
        }).pipe(asDeployer)
      }).pipe(isolated())
    )

    it.effect("puts a fingerprint back that the cache has lost, so that the next deploy keeps the entries", () =>
      Effect.gen(function* () {
        const cache = yield* backend
        const hurried = yield* withoutPeriods()
        const clock = Object.assign(Object.create(hurried), {
          sleep: (time: Duration.Duration) =>
            hurried.sleep(Duration.toMillis(time) === 60_000 ? Duration.millis(10) : time)
        })
        yield* create()
        const before = yield* Effect.gen(function* () {
          yield* Effect.provideService(serve(), Clock.Clock, clock)
          const before = yield* warm
          yield* cache.delete([markKey])
          yield* until(Effect.map(cache.get(markKey), ({ _tag }) => _tag === "Hit"))
          return before
        }).pipe(Effect.scoped)
        assert.deepStrictEqual(yield* inService(warm), before)
      }).pipe(isolated())
    )
  })
)
