/**
 * What a server's fault costs the database, beside the previous release and a cold cache. A process loads all keys and
 * exits, and another invalidates a twentieth of them in the way that the fault loses. Once the servers answer again,
 * four clients each read all keys, in orders of their own, and then once more.
 */
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Array as Arr, Console, Effect, Layer, Logger, Random, Schema, type Scope } from "effect"
import * as Package from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as Servers from "../../redis/servers.ts"
import { cutReplicas } from "../../redis/troubles.ts"
import { patient } from "../../support/patient.ts"
import { importReleased, previous } from "../../support/releasedCode.ts"
import type { Code } from "../model/Servers.ts"

const { values: args } = parseArgs({ options: { keys: { type: "string", default: "2000" } } })

const keys = Arr.makeBy(Number(args.keys), String)
const changed = keys.filter((_, at) => at % 20 === 0)
const [clients, concurrency, loadTime] = [4, 8, "10 millis"] as const

type Cache = (code: Code) => Layer.Layer<Package.GhostDB, unknown>

/** The servers of a fault. `cause` runs the invalidation so that it is lost. */
interface Fault {
  readonly cache: Cache
  readonly cause: (
    invalidate: (cache: Cache) => Effect.Effect<unknown, unknown>
  ) => Effect.Effect<unknown, unknown, Scope.Scope>
}

const onRedis =
  (options: Redis.RedisOptions): Cache =>
  ({ Redis }) =>
    Redis.layer({ ...options, ...patient })

const onNodes =
  (nodes: ReadonlyArray<string>): Cache =>
  ({ Client, SocketTransport }) =>
    Layer.provide(Client.layer({ nodes, replicas: 500, ...patient }), SocketTransport.layer)

const faults: Record<string, Effect.Effect<Fault, unknown, Scope.Scope>> = {
  "Redis restarts from a snapshot": Effect.map(Effect.flatMap(Servers.freePort, Servers.start), (server): Fault => {
    const cache = onRedis({ url: Servers.urlOf(server) })
    return {
      cache,
      cause: (invalidate) =>
        Effect.all([Servers.save(server), invalidate(cache), Servers.kill(server), Servers.restart(server)])
    }
  }),
  "a replica takes over under Sentinel": Effect.gen(function* () {
    const master = yield* Servers.start(yield* Servers.freePort, "--repl-diskless-sync-delay", "0")
    const replica = yield* Servers.replicaOf(master)
    const sentinel = yield* Servers.sentinelOf(master.port)
    yield* Servers.untilReply(sentinel, ["sentinel", "replicas", "main"], /master-link-status,ok/)
    const cache = onRedis({ url: Servers.urlOf(sentinel), sentinel: "main" })
    const cause: Fault["cause"] = (invalidate) =>
      Effect.all([
        Servers.call(master, "set", "last", 1),
        Servers.untilReply(replica, ["get", "last"], /1/),
        cutReplicas(master),
        invalidate(cache),
        Servers.kill(master),
        Servers.untilReply(sentinel, ["sentinel", "get-master-addr-by-name", "main"], RegExp(`${replica.port}`))
      ])
    return { cache, cause }
  }),
  "a fourth node is added and taken out": Effect.map(
    Effect.replicateEffect(Package.NodeServer.make({ port: 0 }), 4),
    (servers): Fault => {
      const nodes = servers.map(({ address }) => address)
      return { cache: onNodes(nodes.slice(0, 3)), cause: (invalidate) => invalidate(onNodes(nodes)) }
    }
  )
}

const measure = Effect.fnUntraced(function* (code: Code, { cache, cause }: Fault, isCold: boolean) {
  const store = code.GhostDB.store("row", Schema.Number, { ttl: "1 hour", readTimeout: "1 minute" })
  const rows = new Map<string, number>()
  const seen = { loads: 0, lastLoadAt: 0, old: new Set<string>() }
  const load = (key: string) =>
    Effect.map(Effect.sleep(loadTime), () => {
      seen.loads++
      seen.lastLoadAt = performance.now()
      return rows.get(key) ?? 0
    })
  const read = (key: string) =>
    Effect.map(store.getOrElse(key, load(key)), (row) => row === (rows.get(key) ?? 0) || seen.old.add(key))
  yield* Effect.provide(Effect.forEach(keys, read, { concurrency: 100 }), cache(code))
  for (const key of changed) rows.set(key, 1)
  yield* cause((cache) => Effect.provide(store.deleteMany(changed), cache(code)))
  if (isCold) yield* Effect.provide(code.GhostDB.flush, cache(code))

  const processes = yield* Effect.forEach(Arr.range(1, clients), () => Layer.build(Layer.fresh(cache(code))))
  const pass = Effect.forEach(
    processes,
    (services) =>
      Effect.provide(
        Effect.flatMap(Random.shuffle(keys), (own) => Effect.forEach(own, read, { concurrency })),
        services
      ),
    { concurrency: "unbounded" }
  )
  const startedAt = performance.now()
  Object.assign(seen, { loads: 0, lastLoadAt: startedAt })
  yield* Effect.andThen(pass, pass)
  return `${seen.loads} loads in ${((seen.lastLoadAt - startedAt) / 1000).toFixed(1)} s, ${seen.old.size} old`
})

const program = Effect.gen(function* () {
  const sources: Code = { ...Package, Redis }
  const released: Code = yield* Effect.promise(async () => ({
    ...(await importReleased<typeof Package>("effect-ghostdb")),
    Redis: await importReleased<typeof Redis>("effect-ghostdb/Redis")
  }))
  yield* Console.log(`| fault | this release | ${previous} | a cold cache |\n| --- | --- | --- | --- |`)
  for (const [name, servers] of Object.entries(faults)) {
    const cell = (code: Code, isCold = false) =>
      Effect.scoped(Effect.flatMap(servers, (fault) => measure(code, fault, isCold)))
    const cells = yield* Effect.all([cell(sources), cell(released), cell(sources, true)])
    yield* Console.log(`| ${[name, ...cells].join(" | ")} |`)
  }
})

NodeRuntime.runMain(Effect.provide(program, Logger.layer([])))
