/**
 * What a node saves in its snapshot besides entries, so that after a restart it can tell which writes it may have
 * missed. Its **hints** are the keys that it has written in the place of unreachable nodes, their owners.
 */
import type { SavedHints } from "./HintStore.ts"

/** What a node knows from its last run. All times are milliseconds since the epoch. */
export interface Past {
  /**
   * When the node stopped, or began to miss writes if that was earlier. If this is unknown, the node keeps its entries
   * even when a peer has lost hints.
   */
  readonly leftAt?: number | undefined
  /** The hints that their owners have not confirmed. */
  readonly hints?: SavedHints | undefined
  /** The node's hints are complete from this time on. */
  readonly hintsSince: number
  /** The time since which the node has lost no tag version, the small entry that records a tag's expiry. */
  readonly since: number
  /**
   * COMPAT(0.2.0, data): The random name with which the node's tag epochs begin (see `Epochs`). It is undefined if a
   * tag version may have been lost.
   */
  readonly epoch?: string | undefined
}

/** The past of a node that starts empty. */
export const none = (now: number): Past => ({ hintsSince: now, since: now })
