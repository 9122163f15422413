/**
 * An embedded GhostDB server for Node.js: a {@link CacheNode} behind real HTTP, for tests over the wire, for
 * development, and for trying a client without installing a server.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as SynchronizedRef from "effect/SynchronizedRef"
import { format } from "../core/model/NodeAddress.ts"
import type { JsonText } from "../core/model/Wire.ts"
import * as CacheNode from "./CacheNode.ts"
import type { Link } from "./handoff/Witnesses.ts"
import * as DroppedEntries from "./node/DroppedEntries.ts"
import { memoryUsage } from "./node/NodeMetrics.ts"
import type { Listener } from "./production/Listener.ts"
import { type Figures, pages } from "./production/OperatorPages.ts"
import * as RaftGroup from "./RaftGroup.ts"

/**
 * How a {@link NodeServer} listens and how its node behaves.
 *
 * @category options
 * @since 0.1.0
 */
export interface NodeServerOptions extends CacheNode.CacheNodeOptions {
  /** The interface to listen on. Default: `127.0.0.1`. */
  readonly host?: string | undefined
  /** Listens on a host that other machines can reach even if clients need not prove who they are. Default: `false`. */
  readonly open?: boolean | undefined
  /** The TCP port; 0 lets the system choose a free one. Default: 0. */
  readonly port?: number | undefined
  /** Serves HTTPS instead of HTTP. Default: HTTP. */
  readonly tls?: NodeServerTls | undefined
  /** @internal The version of this package, for `/metrics`. */
  readonly version?: string | undefined
}

/**
 * The certificates of an HTTPS server, each in PEM.
 *
 * @category options
 * @since 0.1.0
 */
export interface NodeServerTls {
  readonly cert: string | Uint8Array
  readonly key: string | Uint8Array
  /** When given, clients must present a certificate that this authority signed. */
  readonly ca?: string | Uint8Array | undefined
}

/**
 * A server cannot listen: the port is in use or not allowed, the host is not on this machine, a certificate is
 * invalid, or other machines could use it without authentication.
 *
 * @category errors
 * @since 0.1.0
 */
export class ServeError extends Schema.TaggedError<ServeError>()("ServeError", {
  host: Schema.String,
  port: Schema.Number,
  cause: Schema.Defect()
}) {
  override get message(): string {
    const why = this.cause instanceof Error ? this.cause.message : String(this.cause)
    return `cannot serve GhostDB on ${format(this.host, this.port)}: ${why}`
  }
}

/**
 * A running server with its GhostDB node.
 *
 * @category models
 * @since 0.1.0
 */
export interface NodeServer {
  /** The host and port, as a nodes file would hold them. */
  readonly address: string
  readonly port: number
  /** The node that the server serves. It continues to exist while the server is stopped. */
  readonly node: CacheNode.CacheNode
  /**
   * Stops listening and breaks every open connection, answered or not, as when a process is killed. Does nothing while
   * the server is stopped.
   */
  readonly stop: Effect.Effect<void>
  /**
   * Listens again on the same port, with an empty node as after a restart of the process; with `keep` the node is as
   * it was, as after an interruption of the network. Does nothing while the server listens.
   */
  readonly start: (options?: { readonly keep?: boolean | undefined }) => Effect.Effect<void, ServeError>
}

/**
 * Whether only this machine can reach a server on that host.
 *
 * @category functions
 * @since 0.1.0
 */
export const isLoopback = (host: string): boolean =>
  host === "localhost" || host === "::1" || /^(::ffff:)?127(\.\d{1,3}){3}$/i.test(host)

const stopListening = (current: SynchronizedRef.SynchronizedRef<Option.Option<Listener>>): Effect.Effect<void> =>
  SynchronizedRef.updateEffect(
    current,
    Option.match({
      onNone: () => Effect.succeedNone,
      onSome: ({ close }) => Effect.as(close, Option.none())
    })
  ).pipe(Effect.uninterruptible)

/**
 * Starts a server; the scope stops it. If other machines can reach the host, it needs `tls.ca` or `open`, because a
 * node has no other access control, like GhostDB itself. Requests of web pages are rejected: any method but POST with
 * status 405, except for `GET /health`, `GET /metrics` and the `GET /ping` of the Python SDK, and a request from
 * another origin with 403.
 *
 * @example
 * import { Effect } from "effect"
 * import { NodeServer } from "effect-ghostdb"
 *
 * const program = Effect.gen(function* () {
 *   const server = yield* NodeServer.make({ dialect: "v2", port: 7991 })
 *   yield* Effect.log(`listening on ${server.address}`)
 *   yield* Effect.never
 * }).pipe(Effect.scoped)
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = (options: NodeServerOptions = {}): Effect.Effect<NodeServer, ServeError, Scope.Scope> =>
  Effect.tap(serve(options), ({ address }) =>
    requiresClientCertificate(options) ? Effect.void : warnOfExposure(options.host, [address])
  )

const requiresClientCertificate = ({ tls }: NodeServerOptions) => tls?.ca !== undefined

const serve = Effect.fnUntraced(function* (
  options: NodeServerOptions
): Effect.fn.Return<NodeServer, ServeError, Scope.Scope> {
  const { host = defaultHost, port: wantedPort = 0, tls } = options
  if (!requiresClientCertificate(options)) yield* refuseExposure(options, "ask for client certificates by tls.ca")
  let address = format(host, wantedPort)
  const drops = yield* DroppedEntries.make(() => address)
  const node = yield* Effect.acquireRelease(
    CacheNode.make({ ...options, raftHost: options.raftHost ?? host, onDrop: drops.report }),
    ({ leave }) => leave
  )
  // The clock is looked up once, because running an effect for each request would cost more than the whole command.
  const clock = yield* Clock.Clock
  const answer = (command: string, body: JsonText, link: Link) =>
    node.unsafeAnswer(command, body, clock.currentTimeMillisUnsafe(), link)
  // `node:http` takes long to load, so it is imported only when a server starts.
  const { listen } = yield* Effect.promise(() => import("./production/Listener.ts"))
  const figures = (listener: Listener, startedAt: number): Figures => {
    const { memory, size } = node.unsafeUsage(clock.currentTimeMillisUnsafe())
    return {
      ...node.unsafeCounts(),
      ...listener.counts(),
      version: options.version,
      dialect: node.dialect,
      startedAt,
      entries: size,
      evictions: memory?.evictions,
      drops: drops.counts(),
      entryBytes: memory?.bytes,
      maxEntryBytes: memory?.maxBytes,
      processBytes: memoryUsage()?.rss,
      certificateEnd: undefined,
      snapshot: undefined
    }
  }
  const listenOn = Effect.fnUntraced(
    function* (port: number) {
      const startedAt = clock.currentTimeMillisUnsafe()
      const served = pages(() => figures(listener, startedAt))
      const listener: Listener = yield* listen({ host, port, tls, answer, writes: node.writes, pages: served })
      return listener
    },
    (self, port) => Effect.mapError(self, (cause) => new ServeError({ host, port, cause }))
  )

  const listening = listenOn(wantedPort)
  const current = yield* Effect.acquireRelease(
    Effect.flatMap(listening, (listener) => SynchronizedRef.make(Option.some(listener))),
    stopListening
  )
  const port = Option.match(yield* SynchronizedRef.get(current), { onNone: () => wantedPort, onSome: (_) => _.port })
  address = format(host, port)

  return {
    address,
    port,
    node,
    // Stop the node first: waiting for the connections would delay its raft cluster's election.
    stop: Effect.andThen(node.stop, stopListening(current)).pipe(Effect.uninterruptible),
    start: (options) =>
      SynchronizedRef.updateEffect(current, (listener) =>
        Option.isSome(listener)
          ? Effect.succeed(listener)
          : Effect.andThen(node.start(options), Effect.asSome(listenOn(port))).pipe(Effect.tapError(() => node.stop))
      ).pipe(Effect.uninterruptible)
  }
})

const defaultHost = "127.0.0.1"

/** @internal Fails if other machines can reach a server without authentication, unless the user has chosen that. */
export const refuseExposure = (
  { host = defaultHost, open, port = 0 }: Pick<NodeServerOptions, "host" | "open" | "port">,
  remedy: string
): Effect.Effect<void, ServeError> => {
  const cause = `other machines can reach this host, and could read and change all values: ${remedy}. If only trusted programs can reach the port, set open: true`
  return isLoopback(host) || open === true ? Effect.void : Effect.fail(new ServeError({ host, port, cause }))
}

/** @internal Warns if other machines can reach the host. */
export const warnOfExposure = (host = defaultHost, addresses: ReadonlyArray<string>): Effect.Effect<void> =>
  isLoopback(host)
    ? Effect.void
    : Effect.logWarning(
        "GhostDB serves on a host that other machines can reach: anyone who reaches it can read and change all its values"
      ).pipe(Effect.annotateLogs("nodes", addresses.join(" ")))

/**
 * The options of {@link cluster}. Those of the raft cluster are ignored if `raftGroup` is given.
 *
 * @category options
 * @since 0.1.0
 */
export interface NodeServerClusterOptions extends NodeServerOptions, RaftGroup.RaftGroupOptions {
  /** The number of servers. Default: 3. */
  readonly nodes?: number | undefined
  /** The first server's port, the others follow it; 0 lets the system choose each. Default: 0. */
  readonly port?: number | undefined
}

/**
 * Starts several servers; the scope stops them all. In the `raft` dialect they form one simulated raft cluster;
 * otherwise they are independent, like the nodes of a ring.
 *
 * @category constructors
 * @since 0.1.0
 */
export const cluster = Effect.fnUntraced(function* (
  options: NodeServerClusterOptions = {}
): Effect.fn.Return<ReadonlyArray<NodeServer>, ServeError, Scope.Scope> {
  const { electionTime, leaseTime, nodes = 3, port = 0, replicationDelay, ...rest } = options
  const raftGroup = rest.raftGroup ?? (yield* RaftGroup.make({ electionTime, leaseTime, replicationDelay }))
  const servers = yield* Effect.forEach(
    Array.from({ length: nodes }, (_, index) => (port === 0 ? 0 : port + index)),
    (port) => serve({ ...rest, raftGroup, port })
  )
  if (!requiresClientCertificate(rest))
    yield* warnOfExposure(
      rest.host,
      servers.map(({ address }) => address)
    )
  return servers
})
