/**
 * Counts and logs the entries that a node drops for a reason other than memory, expiry or a command. Each such entry
 * has to be loaded again, so the operator must be able to see why the database gets more queries.
 */
import * as Effect from "effect/Effect"

/** What the log says for each reason. The names are the values of the metric's label. */
const explanations = {
  written_while_away: "their keys were written while the node was away",
  all_written_while_away: "while the node was away, the cache was flushed, or too many keys were written to name them",
  stand_in_lost: "a node that may have served their keys meanwhile has lost its list of the writes, or stays away",
  written_since_snapshot: "the node did not stop cleanly, and their keys may have been written since the snapshot",
  record_lost:
    "the node did not stop cleanly, and its record of writes may be incomplete: " +
    "the machine has restarted, the system does not tell whether it has, or the record is damaged",
  snapshot_restored: "the snapshot was restored from a copy, and their keys may have been written since",
  snapshot_unreadable: "the snapshot could not be read whole"
} as const

export type Reason = keyof typeof explanations

/** Reports that a node has dropped so many entries, which may be none. */
export type OnDrop = (reason: Reason, entries: number) => void

export interface Drops {
  readonly report: OnDrop
  /** Every reason is listed from the start, since Prometheus sees no increase in the first sample of a series. */
  readonly counts: () => ReadonlyArray<readonly [reason: string, entries: number]>
}

/** `node` names the node in the log, which several nodes may share. */
export const make = (node: () => string): Effect.Effect<Drops> =>
  Effect.map(Effect.context<never>(), (context) => {
    const counts = new Map(Object.keys(explanations).map((reason) => [reason, 0]))
    return {
      report: (reason, entries) => {
        if (entries === 0) return
        counts.set(reason, (counts.get(reason) ?? 0) + entries)
        const message = `dropped ${entries} ${entries === 1 ? "entry" : "entries"}: ${explanations[reason]}`
        Effect.runForkWith(context)(Effect.annotateLogs(Effect.logWarning(message), { node: node(), reason, entries }))
      },
      counts: () => [...counts]
    }
  })
