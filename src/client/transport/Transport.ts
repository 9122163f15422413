/**
 * The interface of a transport, which sends bytes to a node and returns the node's bytes. A transport does not know
 * what the bytes mean, and leaves retries and failover to the client.
 */

import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { RequestLimit } from "../../core/model/RequestSizeLimit.ts"
import type { Body, JsonText, Reply } from "../../core/model/Wire.ts"
import type { Caller } from "../../core/runtime/Fibers.ts"

export { type Body, type JsonText, type Reply, textOf, withheld } from "../../core/model/Wire.ts"
export type { Caller } from "../../core/runtime/Fibers.ts"

/**
 * The settings that a transport follows.
 *
 * @category models
 * @since 0.1.0
 */
export type TransportSettings = Pick<
  Settings,
  | "port"
  | "protocol"
  | "attemptTimeout"
  | "connections"
  | "idleTimeout"
  | "pipelining"
  | "headers"
  | "tls"
  | "maxReplyBytes"
>

/**
 * A request that a node must carry out before another one. Its reply is not read.
 *
 * @category models
 * @since 0.1.0
 */
export interface EarlierRequest {
  readonly command: string
  /** Makes its body. */
  readonly encode: () => JsonText
}

/**
 * One request, and how its command continues.
 *
 * @category models
 * @since 0.1.0
 */
export interface Exchange<A, E> {
  /** Makes the body when it can be written, and again if it is sent again; undefined withholds it, see {@link Body}. */
  readonly body: () => JsonText | undefined
  /**
   * The requests that the node must carry out before this request, in order. They are not sent if the body is withheld.
   * Default: nothing. A transport that handles them says so in {@link Connections.handlesEarlier}.
   */
  readonly earlier?: ReadonlyArray<EarlierRequest> | undefined
  /**
   * Returns the effect that continues the command after the reply. Called where the reply is read, outside of any
   * fiber.
   */
  readonly onReply: (reply: Reply) => Effect.Effect<A, E>
  /** Like `onReply`, for a failure. */
  readonly onFault: (fault: Fault) => Effect.Effect<A, E>
}

/**
 * Many requests of one command to one node, each known by its index.
 *
 * @category models
 * @since 0.1.0
 */
export interface Exchanges {
  /** The number of requests. Their indices are 0 to `size - 1`. */
  readonly size: number
  /**
   * Makes the body of a request when it can be written, and again if it is sent again; undefined withholds it: it is
   * not sent, and has no outcome. It must not throw.
   */
  readonly body: (index: number) => JsonText | undefined
  /** The {@link Exchange.earlier} requests of the request at `index`. */
  readonly earlier?: ((index: number) => ReadonlyArray<EarlierRequest> | undefined) | undefined
  /** Gets the reply to a request. For each index, either this or `onFault` is called, once. */
  readonly onReply: (index: number, reply: Reply) => void
  /** Gets the failure of a request. */
  readonly onFault: (index: number, fault: Fault) => void
}

/**
 * Access to the addresses behind a node's host name, in a transport that opens its own connections.
 *
 * @internal
 */
export interface Names {
  /** The present addresses of a node's name; none if it is not found, and undefined if the node has an IP address. */
  readonly addressesOf: (node: string) => Effect.Effect<ReadonlyArray<string> | undefined>
  /** Posts on a new connection to one address of a node's name. A failure says nothing about the node. */
  readonly postAt: (address: string) => Connections["post"]
  /** They are called when a server has answered at a cached address that DNS no longer gives for the node. */
  readonly wrongAddressListeners: Set<(node: string) => void>
}

/**
 * The connections of one client to its nodes, made when they are first needed.
 *
 * @category models
 * @since 0.1.0
 */
export interface Connections {
  /**
   * Whether a caller must not wait for work that another one has started, as on Cloudflare Workers, where the work of a
   * request ends with it. A client then shares no work between its commands, and does nothing in the background:
   * commands do that work along the way. Default: false.
   */
  readonly isolatesCallers?: boolean | undefined
  /**
   * Set by the package's own layers that have their nodes in the process.
   *
   * @internal
   */
  readonly requestLimit?: RequestLimit | undefined
  /**
   * Posts a JSON document to `/<command>` on a node and waits for the whole reply, for at most `attemptTimeout` after
   * it was written, or after the last progress on its connection. `node` is an address as a nodes file holds it.
   *
   * It ends at `deadline` at the latest, without an interruption: milliseconds of the monotonic clock
   * (`Clock.currentTimeNanos`). Without one, only the attempt is bounded. Interrupting it disturbs no other request on
   * the connection.
   *
   * An urgent request, which checks whether the node is alive, is sent before waiting ones if the transport has its own
   * queue.
   */
  readonly post: (
    node: string,
    command: string,
    body: Body,
    deadline?: number,
    options?: { readonly urgent?: boolean }
  ) => Effect.Effect<Reply, Fault>
  /**
   * Like `post`, but continues with the `onReply` or `onFault` of the {@link Exchange}. The transport calls them
   * directly where it reads the reply, so the fiber takes fewer steps. `caller` is the fiber that runs it, if an
   * interruption can end the wait.
   *
   * Absent in a transport that could only call `post`.
   */
  readonly exchange?:
    | (<A, E>(
        node: string,
        command: string,
        exchange: Exchange<A, E>,
        deadline: number,
        caller: Caller
      ) => Effect.Effect<A, E>)
    | undefined
  /**
   * Whether the client can leave {@link Exchange.earlier} requests to the transport: it sends them in the same write as
   * the request itself, or one by one, each after the reply to the last; or its nodes need none. Default: false; the
   * client then posts them.
   */
  readonly handlesEarlier?: boolean | undefined
  /**
   * Starts many posts of one command, each with the same bounds and in the same queue as a `post`, and does not wait
   * for them. It returns a function that withdraws the posts without an outcome: they are not reported any more, and
   * are not written if they still wait.
   *
   * Absent in a transport that could only call `post` many times.
   */
  readonly postMany?:
    | ((node: string, command: string, exchanges: Exchanges, deadline: number) => Effect.Effect<() => void>)
    | undefined
  /**
   * The number of replies that have arrived from a node; a large one counts several times while it arrives and someone
   * waits for it. Late replies count too, as long as the transport reads them: a node that sends any is not silent.
   *
   * Absent in a transport that cannot count them: successful commands then show that a node answers.
   */
  readonly replyCount?: ((node: string) => number) | undefined
  /**
   * `to(listener)` gives a variant of the transport's `exchange` that tells the listener the outcomes that no caller
   * waits for. Without it, the client needs a fiber for each request to learn them. `replaces` is the `exchange` that
   * it stands for, which shows whether a wrapper has changed that.
   *
   * @internal
   */
  readonly reporting?:
    | {
        readonly replaces: Connections["exchange"]
        readonly to: (listener: (node: string, outcome: Reply | Fault) => void) => NonNullable<Connections["exchange"]>
      }
    | undefined
  /** @internal */
  readonly names?: Names | undefined
  /** @internal True while all nodes answer without delay, as those in this process do, so that reads need no timer. */
  readonly answersAtOnce?: (() => boolean) | undefined
  /**
   * Ends every request in flight to a node with `Reset`, at once, and closes its connections; for a node that has been
   * found dead. Later requests are posted as usual.
   */
  readonly interrupt: (node: string) => Effect.Effect<void>
  /** Closes the connections to a node that has left the cluster. Requests in flight on them fail with `Reset`. */
  readonly release: (node: string) => Effect.Effect<void>
}

/**
 * How a client connects to its nodes.
 *
 * @category service
 * @since 0.1.0
 */
export class Transport extends Context.Service<
  Transport,
  {
    /**
     * The connections close with the scope. `onDisconnect` is called when a connection to a node is lost, refused or
     * reset, before its requests fail: the node may have been restarted. It is called with `isIdle` when this side
     * closed a connection because it was idle: a later restart of the node may go unnoticed. A transport that cannot
     * detect this never calls it.
     */
    readonly connect: (
      settings: TransportSettings,
      onDisconnect?: (node: string, isIdle?: boolean) => void
    ) => Effect.Effect<Connections, never, Scope.Scope>
  }
>()("effect-ghostdb/Transport") {}
