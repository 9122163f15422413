import { Effect, Layer, Option, Stream } from "effect"
import {
  Client,
  GhostDB,
  type GhostDBOptions,
  NodeServer,
  SocketTransport,
  type Topology,
  type Transport
} from "effect-ghostdb"
import { hostFor } from "./host.ts"

/** A client of these servers, over the socket transport by default. */
export const clientOf = (
  servers: ReadonlyArray<{ readonly address: string }>,
  options: GhostDBOptions = {},
  transport: Layer.Layer<Transport.Transport> = SocketTransport.layer
) =>
  Client.layer({ ...options, nodes: servers.map(({ address }) => address) }).pipe(Layer.provide(transport), Layer.orDie)

/** A client with three embedded nodes of its own. */
export const embeddedLayer = (
  nodes: NodeServer.NodeServerClusterOptions,
  options?: GhostDBOptions,
  transport?: Layer.Layer<Transport.Transport>
): Layer.Layer<GhostDB> =>
  NodeServer.cluster({ host: hostFor(nodes.tls), ...nodes }).pipe(
    Effect.map((servers) => clientOf(servers, options, transport)),
    Effect.orDie,
    Layer.unwrap
  )

/** The current topology. */
export const topologyNow: Effect.Effect<Topology, never, GhostDB> = Effect.map(
  Stream.runHead(GhostDB.topology),
  Option.getOrThrow
)
