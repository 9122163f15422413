import { Context, type Duration, Effect, Layer } from "effect"
import { type CacheNode, type Dialect, GhostDB, type GhostDBService, NodeServer, TestCluster } from "effect-ghostdb"
import { clientOf } from "./clients.ts"
import { host } from "./host.ts"
import * as TestClock from "./TestClock.ts"

/** The nodes behind the client under test: the requests they received, and the values they hold. */
export class Nodes extends Context.Service<
  Nodes,
  {
    /** Number of requests to all nodes together, since the nodes were made. */
    readonly counts: Effect.Effect<CacheNode.CommandCounts>
    /** Puts a JSON text unchanged, as another client may have written it. */
    readonly write: (key: string, json: string) => Effect.Effect<void>
    /** Time passes, for the client and for the nodes. */
    readonly pass: (duration: Duration.Input) => Effect.Effect<void>
    readonly stop: Effect.Effect<void>
    readonly start: Effect.Effect<void>
  }
>()("test/Nodes") {}

const nodesOf = (
  nodes: ReadonlyArray<CacheNode.CacheNode>,
  control: Pick<Context.Service.Shape<typeof Nodes>, "start" | "stop">
): Context.Service.Shape<typeof Nodes> => ({
  counts: Effect.map(
    Effect.forEach(nodes, (node) => node.commandCounts),
    (all) => {
      const total = { ...all[0]! }
      for (const counts of all.slice(1)) {
        for (const [name, count] of Object.entries(counts)) total[name as keyof typeof total] += count
      }
      return total
    }
  ),
  // To every node, whichever owns the key.
  write: (key, json) =>
    Effect.forEach(
      nodes,
      (node) =>
        node.handle(
          "put",
          node.dialect === "v1"
            ? JSON.stringify({ Key: key, Value: json, TTL: -1 })
            : `{"Gobj":{"Key":${JSON.stringify(key)},"Value":${json},"TTL":${node.dialect === "raft" ? '"-1"' : -1}}}`
        ),
      { discard: true }
    ),
  pass: TestClock.adjust,
  ...control
})

/** Nodes in memory. */
export const inMemory = (dialect: Dialect = "v2"): Layer.Layer<GhostDB | Nodes> =>
  Layer.provideMerge(
    Layer.effect(
      Nodes,
      Effect.gen(function* () {
        const cluster = yield* TestCluster
        return nodesOf(yield* Effect.forEach(cluster.nodes, cluster.node), {
          stop: Effect.forEach(cluster.nodes, cluster.stop, { discard: true }),
          start: Effect.forEach(cluster.nodes, (node) => cluster.start(node, { keep: true }), { discard: true })
        })
      })
    ),
    TestCluster.layer({ dialect })
  )

/** Nodes behind real HTTP. */
export const observedOverHttp = (dialect: Dialect = "v2"): Layer.Layer<GhostDB | Nodes> =>
  NodeServer.cluster({ host, nodes: 3, dialect }).pipe(
    Effect.map((servers) =>
      Layer.merge(
        clientOf(servers),
        Layer.succeed(
          Nodes,
          nodesOf(
            servers.map(({ node }) => node),
            {
              stop: Effect.forEach(servers, ({ stop }) => stop, { discard: true }),
              start: Effect.forEach(servers, (server) => Effect.orDie(server.start({ keep: true })), { discard: true })
            }
          )
        )
      )
    ),
    Effect.orDie,
    Layer.unwrap
  )

/**
 * The client of another process on the same cluster: the two share only the nodes. `through` can change how this process sees
 * each command.
 */
export const anotherProcess = (
  db: GhostDBService,
  through: <A, E>(command: string, key: string, effect: Effect.Effect<A, E>) => Effect.Effect<A, E> = (_, __, effect) =>
    effect
): GhostDBService => ({
  get: (key) => through("get", key, db.get(key)),
  put: (key, value, ttl) => through("put", key, db.put(key, value, ttl)),
  add: (key, value, ttl) => through("add", key, db.add(key, value, ttl)),
  delete: (key) => through("delete", key, db.delete(key)),
  flush: db.flush,
  ping: db.ping,
  nodeSize: db.nodeSize,
  leader: db.leader,
  getSnitchMetrics: db.getSnitchMetrics,
  getWatchdogMetrics: db.getWatchdogMetrics,
  topology: db.topology
})

/** Runs an effect in that process. */
export const inProcess =
  (db: GhostDBService) =>
  <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    Effect.provideService(effect, GhostDB, db)
