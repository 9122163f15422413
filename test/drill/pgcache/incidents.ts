/** The incidents of PostgreSQL and of the cache servers. */
import { join } from "node:path"
import { Effect, type Scope } from "effect"
import { expect } from "vitest"
import { folder } from "../../lab/fresh/processes.ts"
import * as Redis from "../../redis/servers.ts"
import { connect, queryAt } from "../../support/plainSql.ts"
import * as Postgres from "../../support/postgres.ts"
import { poll, until } from "../../support/until.ts"
import { nodes } from "../caches.ts"
import type { Step } from "../Incident.ts"
import { childrenOf } from "../system.ts"
import type { Incident, Scene } from "./run.ts"

/** Ends the server after a commit of which no process has heard, and whose note a crash erases. */
const ended = (isCrash: boolean, endAndStart: (scene: Scene) => Step): Incident => ({
  mayFail: true,
  run: (scene) =>
    Effect.gen(function* () {
      const { change, database } = scene
      // Only the recovery from a crash empties an unlogged table.
      yield* database.query("create unlogged table witness as select 1")
      yield* database.exclude
      expect(yield* change(), "whether psql has written").toBe(true)
      yield* endAndStart(scene)
      expect(yield* database.query("select from witness")).toHaveLength(isCrash ? 0 : 1)
      yield* database.admit
    })
})

const endedBy = (signal: "SIGINT" | "SIGKILL") =>
  ended(signal === "SIGKILL", ({ database, serve }) => Effect.all([database.end(signal), serve, database.restart]))

/** The server ends its other backends and recovers, so its start time stays the same. */
const backendKilled = ended(true, ({ database }) =>
  Effect.gen(function* () {
    const [{ pid }] = yield* (yield* connect(database.primary().url))("select pg_backend_pid() as pid")
    expect(childrenOf(database.pid())).toContain(pid)
    process.kill(pid, "SIGKILL")
    const witnesses = Effect.orElseSucceed(database.query("select from witness"), () => undefined)
    yield* poll(witnesses, (rows) => rows?.length === 0, "PostgreSQL has recovered")
  })
)

/** A standby takes over, which lacks commits that the processes have cached. */
const failover: Incident = {
  mayFail: true,
  run: ({ change, database, rewind, serve, untilCached }) =>
    Effect.gen(function* () {
      const standby = yield* Postgres.replicaOf(database.primary())
      yield* database.refuseStandbys
      yield* Effect.andThen(serve, untilCached)
      const [{ last }] = yield* database.query("select txid_current()::int as last")
      const takeOver = Effect.gen(function* () {
        yield* Effect.andThen(database.exclude, database.end("SIGKILL"))
        yield* queryAt(standby.url, "select pg_promote()")
        database.use(standby)
        // The ids catch up with the old server's, so that a comparison of snapshots would notice nothing.
        yield* database.query(`do $$ begin while txid_current() < ${last + 200} loop commit; end loop; end $$`)
        return yield* database.versions
      })
      yield* Effect.all([rewind(takeOver), change(), database.admit])
    })
}

/** A dump replaces the tables, while the processes keep their connections. */
const restore: Incident = {
  mayFail: true,
  run: ({ database, rewind, serve, sweep, untilCached }) =>
    Effect.gen(function* () {
      const [{ url }, dump] = [database.primary(), join(yield* folder, "dump")]
      yield* Postgres.client("pg_dump", "--format=custom", "--file", dump, url)
      yield* Effect.andThen(serve, untilCached)
      // The restore may lose a deadlock against a writer.
      const restored = Effect.exit(
        Postgres.client("pg_restore", "--clean", "--single-transaction", "--dbname", url, dump)
      )
      yield* rewind(
        Effect.andThen(
          poll(restored, ({ _tag }) => _tag === "Success"),
          database.versions
        )
      )
      yield* sweep()
    })
}

const timeout = 1000

/** Answers come late, and then later than the layer's timeout. Without a cache, each read would be one load. */
const overload: Incident = {
  timeout,
  run: ({ counts, database: { proxy, statements }, serve, sweep }) =>
    Effect.gen(function* () {
      for (const delay of [timeout / 10, 1.2 * timeout]) {
        const [before, ended] = [{ ...statements }, counts.ended]
        proxy.delayBy(delay)
        yield* Effect.all([serve, sweep(24)], { concurrency: 2 })
        const reads = counts.begun - ended
        const [confirmations, loads] = [
          statements.confirmations - before.confirmations,
          statements.loads - before.loads
        ]
        console.log(
          `with answers ${delay} ms late, ${reads} reads have caused ${confirmations} confirmations and ${loads} loads`
        )
        expect(confirmations, "the confirmations").toBeGreaterThan(0)
        expect(confirmations, "the confirmations").toBeLessThanOrEqual(reads)
        expect(loads, "the loads").toBeLessThanOrEqual(reads)
        if (delay > timeout) expect(loads, "the loads of unconfirmed reads").toBeGreaterThanOrEqual(24)
      }
      proxy.delayBy(0)
    })
}

export const ofPostgres = {
  "PostgreSQL restarts": endedBy("SIGINT"),
  "PostgreSQL is killed": endedBy("SIGKILL"),
  "a backend of PostgreSQL is killed": backendKilled,
  "PostgreSQL fails over and loses commits": failover,
  "a dump is restored": restore,
  "PostgreSQL is overloaded": overload
}

/** Makes an incident with the servers that it needs. `command` is the main file of the `ghostdb` command. */
export type Row = (command: string) => Effect.Effect<Incident, unknown, Scope.Scope>

/** A server goes away, and comes back with the entries that it had at `save`. A new process meets those too. */
export const awayAndBack = (servers: Incident["servers"], save: Step, kill: Step, start: Step): Incident => ({
  servers,
  run: ({ deploy, serve, untilCached }) => Effect.all([save, serve, untilCached, kill, serve, start, deploy, serve])
})

export const onRedis =
  (incident: Incident): Row =>
  () =>
    Effect.map(Effect.flatMap(Redis.freePort, Redis.start), (server) => ({
      ...incident,
      servers: { REDIS: JSON.stringify({ url: Redis.urlOf(server) }) }
    }))

const fromSnapshots = ({ options, servers }: Redis.Group) => {
  const restart = (server: Redis.Server) =>
    Effect.flatMap(Redis.restart(server), (again) =>
      until("Redis has its entries again", Effect.map(Redis.call(again, "dbsize"), Boolean))
    )
  return awayAndBack(
    { REDIS: JSON.stringify(options) },
    Effect.forEach(servers, Redis.save),
    Redis.kill(servers[0]!),
    restart(servers[0]!)
  )
}

export const ofServers: Readonly<Record<string, Row>> = {
  "one of three nodes is killed and returns": (command) =>
    Effect.gen(function* () {
      const cwd = yield* folder
      const {
        end,
        ports: [port],
        start
      } = yield* nodes(cwd, command)
      // A node writes a snapshot when it stops.
      const save = Effect.andThen(end(port, "SIGTERM"), start(port))
      return awayAndBack({ NODES_FILE: join(cwd, "gdb.conf") }, save, end(port, "SIGKILL"), start(port))
    }),
  "Redis restarts from a snapshot": () =>
    Effect.map(Effect.flatMap(Redis.freePort, Redis.start), (server) =>
      fromSnapshots({ servers: [server], options: { url: Redis.urlOf(server) } })
    ),
  "a master of a Redis Cluster restarts from a snapshot": () =>
    Effect.map(Redis.masters([5460, 10922, 16383]), fromSnapshots)
}
