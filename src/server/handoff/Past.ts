import type { SavedHints } from "./HintStore.js"

/** What a node knows from its last run. All times are milliseconds since the epoch. */
export interface Past {
  /** When the node stopped, or earlier if it was behind then. Without this time, no lost hints empty the node. */
  readonly leftAt?: number | undefined
  /** The hints that their owners have not confirmed. */
  readonly hints?: SavedHints | undefined
  /** The node's hints are complete from this time on. */
  readonly hintsSince: number
  /** For `TagEpochs`: the node has lost no tag version since this time. */
  readonly since: number
  /** For `TagEpochs`: the epoch goes on, unless a tag version may have been lost. */
  readonly epoch?: string | undefined
}

/** The past of a node that starts empty. */
export const none = (now: number): Past => ({ hintsSince: now, since: now })
