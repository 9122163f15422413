import type * as Effect from "effect/Effect"
import type { Fence } from "../model/Fence.js"
import * as Fibers from "../runtime/Fibers.js"
import { type Shared, version } from "./Door.js"

/** Loaded values that are being stored. They detach no calls of their client, as writes of the user's do. */
interface Storing {
  readonly client: Shared
  /** By key; each has a fence if its server gave one. */
  readonly fences: ReadonlyMap<string, Fence | undefined>
  readonly isOver: boolean
}

/** What a policy requires of the commands that it runs, whichever decorators the client has. */
export interface Intent {
  readonly storing?: Storing | undefined
  /**
   * The latest value is needed. The read bypasses near caches, and in a raft cluster it goes to the leader even if
   * reads may go to any node.
   */
  readonly fresh?: boolean | undefined
  /** The maximum number of milliseconds that a near cache holds the value: the store knows its TTL. */
  readonly holdFor?: number | undefined
  /** Outages are errors even if the client fails open: the policy handles them itself. */
  readonly strict?: boolean | undefined
  /** When the deadline of writes to many keys starts, in milliseconds of the monotonic clock. */
  readonly startedAt?: number | undefined
}

// A service that a user has written around the client may run commands concurrently, or with a timeout.
const intent = /* @__PURE__ */ Fibers.inherited<Intent>(`effect-ghostdb/${version}/Intent`, {})

/** The intent of the fiber's commands, and of those that it forks. */
export const current: Effect.Effect<Intent> = intent.get

/** Runs commands with an intent, merged into the current one. */
export const run = <A, E, R>(wanted: Intent, commands: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  intent.locallyWith(commands, (outer) => ({ ...outer, ...wanted }))

/** Runs what a command starts beside itself, without its intent. */
export const without = <A, E, R>(other: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  intent.locallyWith(other, () => ({}))
