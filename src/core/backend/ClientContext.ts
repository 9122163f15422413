/**
 * The state that belongs to one client, whichever middleware wraps its back end: the scope of its background work, the
 * listeners for its writes and events, and a few facts about its servers. These are either Redis or GhostDB's own
 * servers, the **nodes**.
 */

import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import type { RequestLimit } from "../model/RequestSizeLimit.ts"
import type { Ttl } from "../model/Ttl.ts"
import * as BackgroundWrites from "../runtime/BackgroundWrites.ts"
import * as Fibers from "../runtime/Fibers.ts"
import * as InternalsCheck from "../runtime/InternalsCheck.ts"
import * as Registry from "../runtime/Registry.ts"
import { Tasks } from "../runtime/Tasks.ts"
import type { CacheEvent } from "../telemetry/CacheEvents.ts"
import { droppedRemovals, outages } from "../telemetry/ClientMetrics.ts"
import type { Invalidations } from "./Channel.ts"
import type { FaultEpochs } from "./FaultEpochs.ts"
import type { Nodes } from "./NodeAccess.ts"
import type { RingChanges } from "./RingChanges.ts"
import type { SnapshotRestarts } from "./SnapshotRestarts.ts"

export interface ClientContext {
  /** Background work runs in this scope. A service that a user has written has none. */
  readonly scope: Scope.Scope | undefined
  /** Starts a write in the background. Closing the client waits for it. */
  readonly forkWrite: BackgroundWrites.ForkWrite
  /** The background fibers that {@link fork} has started. `GhostDB.awaitIdle` waits for them. */
  readonly tasks: Tasks
  /** A command takes at most this many milliseconds. */
  readonly deadline: number
  readonly requestLimit?: RequestLimit | undefined
  /** True if work can vanish when the request that started it ends, as on Cloudflare Workers. */
  readonly isolatesCallers: boolean
  /** True if the servers are in this process, as in a test, so that no other process reads their entries. */
  readonly isInProcess?: boolean | undefined
  /** An object that all clients of a `TestCluster` have in common. */
  readonly cluster?: object | undefined
  /** True if its entries are those of a `GhostDBMemory`, which may serve a running service, unlike a test's. */
  readonly isMemory?: boolean | undefined
  /** The servers' addresses and the keys' prefix, without any secret. */
  readonly address?: (() => string) | undefined
  /** True if the client keeps no entries, so that stores neither ask it nor share their loads. */
  readonly isOff?: boolean | undefined
  /** Opens the channel on which Redis reports writes to a near cache. Nodes are polled by `Backend.connect` instead. */
  readonly channel?: Effect.Effect<Invalidations, never, Scope.Scope> | undefined
  /** The restarts of Redis from a snapshot, which may bring old entries back. Nodes deal with that by themselves. */
  readonly snapshotRestarts?: SnapshotRestarts | undefined
  /** The changes of the list of nodes, which may route keys to old values. Redis moves values with their keys. */
  readonly ringChanges?: RingChanges | undefined
  /**
   * Knows which loaded entries may be old, since their server may have missed a removal. For nodes, the client's first
   * store sets it.
   */
  faultEpochs?: FaultEpochs | undefined
  /** Access to each single node, bypassing the hash ring. It is absent for Redis. */
  readonly nodes?: Nodes | undefined
  /** Only in a {@link standalone} context: the context of the client of nodes that the user's service called last. */
  behind?: ClientContext | undefined
  /** True if the log may show the text of keys and tags. */
  readonly keysInLogs?: boolean | undefined
  readonly isTraced: (fiber: Fiber.Fiber<unknown, unknown>) => boolean
  readonly registry: Registry.Registry
  /** Each copy of the package that loads values through this client adds a listener. */
  readonly writeListeners: Array<WriteListener>
  /** Each consumer of `GhostDB.cacheEvents` adds a listener. */
  readonly eventListeners: Set<(event: CacheEvent) => void>
}

/** A write listener hears of this process's writes before they are sent, so that it can cancel older loads. */
export interface WriteListener {
  /** Returns an effect if the write has to wait, because an older value of one of its keys is being stored. */
  beforeWrite(keys: ReadonlyArray<string>, spares?: IsUnaffected): Effect.Effect<void> | undefined
  /**
   * Called before each `put` and `delete`, except for the storing of a loaded value, with the keys as the servers get
   * them. With `isConditional`, the server refuses the write if the key was written meanwhile, as for a `refresh`.
   */
  beforeReplace?(targets: ReadonlyArray<Target>, isConditional: boolean): void
  beforeFlush(): void
}

/** A key that a command writes. A `delete` has no `ttl`. */
export interface Target {
  readonly key: string
  readonly ttl?: Ttl | undefined
}

/**
 * Returns true for a flight (a lookup or load in progress) that a write to the flight's key does not affect, and so
 * must not cancel. `origin` names the clients and keys that the flight's read has really reached, if that is known.
 */
export type IsUnaffected = (flight: { readonly kind: string; readonly origin: string | undefined }) => boolean

export type Background = Pick<ClientContext, "scope" | "forkWrite" | "tasks">

const childScope = Effect.acquireRelease(Scope.make(), (scope, exit) => Scope.close(scope, exit))

/**
 * Starts a client in scopes of its own, because a scope refuses new fibers as soon as it begins to close, while its
 * finalizers may still send commands. On closing, background work ends first, then the background writes that are still
 * running, and then the connections.
 */
export const open = Effect.fnUntraced(function* <A, E, R>(
  start: (background: Background) => Effect.Effect<A, E, R>
): Effect.fn.Return<A, E, Exclude<R, Scope.Scope> | Scope.Scope> {
  yield* InternalsCheck.start
  const connections = yield* childScope
  const tasks = new Tasks({ isOfClient: true })
  yield* Effect.addFinalizer(() => Effect.sync(() => Object.assign(tasks, { isClosed: true })))
  const forkWrite = yield* BackgroundWrites.make((write) => fork({ scope: connections, tasks }, write))
  return yield* Scope.provide(start({ scope: yield* childScope, forkWrite, tasks }), connections)
})

export const make = (settings: Omit<ClientContext, "writeListeners" | "eventListeners">): ClientContext => {
  // Prometheus sees no increase in the first sample of a series, so these counters start at 0. Otherwise an alert would
  // miss the first outage or dropped removal.
  for (const series of [outages, droppedRemovals]) series.updateUnsafe(0, settings.registry)
  return { ...settings, writeListeners: [], eventListeners: new Set() }
}

/** Makes the context for a service that a user has written. It has no scope, and a client's default deadline. */
export const standalone = (): ClientContext => {
  const owner = { scope: undefined, tasks: new Tasks({ isOfClient: false }) }
  return make({
    ...owner,
    forkWrite: (write) => Effect.asVoid(fork(owner, write)),
    deadline: 5000,
    isTraced: Fibers.isTraced,
    isolatesCallers: false,
    registry: Registry.global
  })
}

/** Keeps one value for each client, made at first use. Other copies of the package keep their own. */
export const slot = <A>(make: (context: ClientContext) => A): ((context: ClientContext) => A) => {
  const values = new WeakMap<ClientContext, A>()
  return (context) => {
    let value = values.get(context)
    if (value === undefined) {
      value = make(context)
      values.set(context, value)
    }
    return value
  }
}

type TaskOwner = Pick<ClientContext, "scope" | "tasks">

/**
 * Whether something will end the background work at shutdown: the client's own scope or, for a user's service around
 * clients, the closing of a client that it wraps.
 */
export const willClose = ({ scope, tasks }: TaskOwner): boolean => scope !== undefined || tasks.hasOpenClient()

/**
 * Runs the effect in the background until the client's scope closes, as a task that can be waited for. If the scope has
 * already closed, the effect never starts: its own finalizers do not run, but `onEnd` is called.
 */
export const fork = <A, E, R>(
  context: TaskOwner,
  effect: Effect.Effect<A, E, R>,
  onEnd: (exit: Exit.Exit<A, E>) => void = () => {}
): Effect.Effect<Fiber.Fiber<A, E>, never, R> => {
  const { scope } = context
  const task = Effect.interruptible(effect)
  return Effect.tap(scope === undefined ? Effect.forkDetach(task) : Effect.forkIn(task, scope), (fiber) =>
    Effect.sync(() => {
      context.tasks.add(fiber)
      fiber.addObserver(onEnd)
    })
  )
}
