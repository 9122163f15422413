/**
 * Which events of real servers invalidate declared tables. The tables have their marks and no database, and a client
 * that has exited has invalidated a row since the snapshot, so that no repair helps.
 */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Logger, Option, Schema, type Scope } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as PendingRemovals from "../../../src/cache/flight/PendingRemovals.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import * as Reconciler from "../../../src/outbox/check/fingerprints/Reconciler.ts"
import * as Health from "../../../src/outbox/check/Health.ts"
import { poll, until } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import * as Servers from "../servers.ts"

const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

const tables = ["users", "teams"]
const tagOf = (table: string) => `outbox-table:${table}`

const store = GhostDB.store("row", Schema.String, {
  ttl: "1 hour",
  readTimeout: "1 minute",
  tags: (_, table) => [tagOf(table), `row of ${table}`]
})

const fill = Effect.forEach(tables, (table) => store.put(table, "value"))
const cachedTables = Effect.filter(tables, (table) => Effect.map(store.get(table), Option.isSome))

/** Runs an effect in a process that exits afterwards. */
const briefly = <A, E>(options: Redis.RedisOptions, effect: Effect.Effect<A, E, GhostDB>) =>
  Effect.provide(effect, Redis.layer({ ...options, ...patient }))

/** A process with the marks of some tables. They compare nothing while `mayCompare` is closed. */
const serviceOn = (options: Redis.RedisOptions, declared = tables) =>
  Effect.gen(function* () {
    const client = yield* Redis.make({ ...options, ...patient })
    const backend = Service.backendOf(client)
    const mayCompare = yield* Latch.make(true)
    const fingerprints = yield* Reconciler.make({
      backend: {
        ...backend,
        getMany: (...parts) => mayCompare.whenOpen(Effect.suspend(() => backend.getMany(...parts)))
      },
      health: yield* Health.make([], 200),
      tableStates: declared.map((table) => ({
        tags: [ReservedKeys.tag(tagOf(table))],
        fingerprints: [{ key: ReservedKeys.ofOutbox(table), value: "unchanged" }],
        isReliable: true
      }))
    })
    yield* fingerprints.start(Effect.void)
    const hits = Effect.provideService(cachedTables, GhostDB, client)
    const isSettled = until(() => PendingRemovals.of(backend.context).size === 0)
    const restarts = () => backend.context.snapshotRestarts?.ids.length
    return { client, hits, mayCompare, restarts, settled: Effect.andThen(hits, isSettled) }
  })

/** Stores the entries, takes snapshots, and invalidates the row of `users`. */
const prepare = (options: Redis.RedisOptions, servers: ReadonlyArray<Servers.Server>) =>
  briefly(options, Effect.all([fill, Effect.forEach(servers, Servers.save), GhostDB.expireTags(["row of users"])]))

const single = (...settings: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const server = yield* Servers.start(yield* Servers.freePort, ...settings)
    return { server, options: { url: Servers.urlOf(server) } }
  })

const crash = (server: Servers.Server) => Effect.andThen(Servers.kill(server), Servers.restart(server))

const hasRestartFingerprints = ({ client }: Servers.Server) =>
  Effect.promise(async () => (await client.keys("*outbox:restart/*")).length === tables.length)

const test = <E>(name: string, body: Effect.Effect<void, E, Scope.Scope>) =>
  it.live(name, () => Effect.provide(body, Logger.layer([])))

describe.skipIf(!isInstalled)("a restart from a snapshot", () => {
  test(
    "invalidates the tables once, and each process misses until it knows that",
    Effect.gen(function* () {
      let { options, server } = yield* single()
      const [first, second] = [yield* serviceOn(options), yield* serviceOn(options)]
      // The second snapshot has the marks of the first restart.
      for (let round = 0; round < 2; round++) {
        yield* Effect.andThen(prepare(options, [server]), second.mayCompare.close)
        server = yield* crash(server)
        yield* Effect.andThen(second.hits, first.settled)
        expect(yield* briefly(options, cachedTables)).toEqual([])
        yield* briefly(options, fill)
        expect([yield* first.hits, yield* second.hits]).toEqual([tables, []])
        yield* Effect.andThen(second.mayCompare.open, second.settled)
        expect(yield* second.hits).toEqual(tables)
      }
    })
  )

  test(
    "is seen by a process that starts afterwards",
    Effect.gen(function* () {
      const { options, server } = yield* single()
      yield* Effect.all([Effect.scoped(serviceOn(options)), prepare(options, [server]), crash(server)])
      expect(yield* (yield* serviceOn(options)).hits).toEqual([])
    })
  )

  test(
    "invalidates a table that the first process to see it lacks",
    Effect.gen(function* () {
      const { options, server } = yield* single()
      const [first, second] = [yield* serviceOn(options, ["teams"]), yield* serviceOn(options)]
      yield* Effect.all([prepare(options, [server]), second.mayCompare.close, crash(server), first.settled])
      yield* Effect.andThen(second.mayCompare.open, second.settled)
      expect(yield* second.hits).toEqual([])
    })
  )

  test(
    "gives no old value to a read that has waited for the server",
    Effect.gen(function* () {
      const { options, server } = yield* single()
      const { client } = yield* serviceOn(options)
      // A read that lists its tags asks for them together with its entry.
      const tags = [tagOf("users"), "row of users"]
      const read = Effect.provideService(store.getOrElse("users", Effect.succeed("new"), { tags }), GhostDB, client)
      yield* Effect.andThen(prepare(options, [server]), Servers.kill(server))
      const waiting = yield* Effect.forkChild(read)
      yield* Servers.restart(server)
      expect(yield* Fiber.join(waiting)).toBe("new")
    })
  )

  test(
    "is seen on a master that has a replica",
    Effect.gen(function* () {
      const { options, server } = yield* single("--repl-diskless-sync-delay", "0")
      yield* Servers.replicaOf(server)
      const service = yield* serviceOn(options)
      yield* Effect.all([prepare(options, [server]), crash(server), service.settled])
      expect(yield* service.hits).toEqual([])
    })
  )

  test(
    "is seen on each shard of a Cluster, also at a new address",
    Effect.gen(function* () {
      const { options, servers } = yield* Servers.masters([8000, 16383])
      const [staying, moving] = [servers[0]!, servers[1]!]
      const service = yield* serviceOn(options)
      const fillShards = Effect.forEach(["a", "b"], (slot) => service.client.put(`{${slot}}`, 1))
      yield* Effect.all([fillShards, prepare(options, servers), crash(staying), Servers.kill(moving)])
      yield* Servers.restartOn(moving, yield* Servers.freePort)
      yield* Effect.andThen(
        until(() => service.restarts() === 2),
        service.settled
      )
      expect(yield* service.hits).toEqual([])
    })
  )
})

describe.skipIf(!isInstalled)("the entries of declared tables outlast", () => {
  test(
    "a new process and a reconnect, on a server that has once loaded a snapshot",
    Effect.gen(function* () {
      const { options, server } = yield* single()
      yield* Effect.all([Effect.scoped(serviceOn(options)), briefly(options, fill), Servers.save(server)])
      const restarted = yield* crash(server)
      yield* Effect.scoped(Effect.andThen(serviceOn(options), until(hasRestartFingerprints(restarted))))
      yield* briefly(options, fill)
      const service = yield* serviceOn(options)
      yield* Effect.andThen(Servers.call(restarted, "client", "KILL", "TYPE", "normal"), service.settled)
      expect(yield* service.hits).toEqual(tables)
    })
  )

  test(
    "a restart with an append-only file",
    Effect.gen(function* () {
      const { options, server } = yield* single("--appendonly", "yes", "--appendfsync", "always")
      yield* Effect.scoped(serviceOn(options))
      const service = yield* serviceOn(options)
      yield* Effect.andThen(prepare(options, [server]), Servers.call(server, "bgrewriteaof"))
      yield* Servers.untilReply(server, ["info"], /aof_rewrite_in_progress:0/)
      yield* Effect.andThen(crash(server), service.settled)
      expect(yield* service.hits).toEqual(["teams"])
    })
  )

  test(
    "a failover to a replica that is younger than the client",
    Effect.gen(function* () {
      const { options: direct, server } = yield* single("--repl-diskless-sync-delay", "0")
      const sentinel = yield* Servers.sentinelOf(server.port)
      yield* Effect.scoped(serviceOn(direct))
      const service = yield* serviceOn({ url: Servers.urlOf(sentinel), sentinel: "main" })
      yield* prepare(direct, [])
      const replica = yield* Servers.replicaOf(server)
      yield* Servers.call(sentinel, "sentinel", "reset", "main")
      yield* poll(Effect.exit(Servers.call(sentinel, "sentinel", "failover", "main")), ({ _tag }) => _tag === "Success")
      yield* Servers.untilReply(replica, ["role"], /^master/)
      yield* Effect.andThen(Servers.kill(server), service.settled)
      expect(yield* service.hits).toEqual(["teams"])
    })
  )
})
