/** What a program needs of its servers, whether they are nodes or Redis. */
import type { Effect, Scope } from "effect"
import type * as Package from "effect-ghostdb"
import type * as Redis from "effect-ghostdb/Redis"
import type { Process } from "../simulation/Process.ts"
import type { Channels } from "./Channels.ts"
import type { ClientPlan } from "./Program.ts"

/** The sources, or the previous release. */
export type Code = typeof Package & { readonly Redis: typeof Redis }

/** How a process gets its cache. */
export interface Cache {
  readonly client: (code: Code, plan: ClientPlan) => Effect.Effect<Package.GhostDBService, unknown, Scope.Scope>
  readonly invalidations: (code: Code) => NonNullable<Package.NearCacheLayerOptions["invalidations"]>
}

/** A cache that can have troubles. Where a method takes a node, undefined stands for all. */
export interface Servers extends Cache {
  readonly channels: Channels
  readonly evict: (matches: (key: string) => boolean, node: number | undefined) => unknown
  /** Replaces the entries that match with a text that is not JSON. */
  readonly garble?: (matches: (key: string) => boolean) => unknown
  readonly reset: (node: number | undefined) => void
  /** Returns the function that mends the link. */
  readonly cut: (process: Process, node: number | undefined) => () => void
  /** Delays the replies to a process, until the returned function is called. */
  readonly lag: (process: Process, node: number | undefined, delay: number) => () => void
  /** The keys that have reached any node, and that belong to this one. */
  readonly keysOf?: (node: number | undefined) => ReadonlyArray<string>
  /** Notes the state to which a server that loses writes goes back. Nodes go back to none. */
  readonly save?: () => unknown
  /** Makes Redis answer reads and refuse writes, until the returned function is called. */
  readonly refuseWrites?: () => () => void
  /** Takes a node out of the list, until the returned function is called. */
  readonly unlist?: (node: number | undefined) => () => void
  readonly stop: (node: number | undefined) => void
  readonly start: (node: number | undefined, loses: boolean) => unknown
}
