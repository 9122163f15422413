/** The data of one raft group member: its entries, and the writes that it has received but not yet applied. */

import type { Keyspace, NodeEntry, Write } from "../node/Keyspace.ts"

/**
 * A write that was committed at `at`, and that this member applies at `dueAt`. Both are in milliseconds since the
 * epoch.
 */
interface Pending {
  readonly write: Write
  readonly at: number
  readonly dueAt: number
}

/** The copy of the group's data on one member; mutable. */
export interface Replica {
  readonly entries: Keyspace
  /** Receives a write of the leader, to be applied at `dueAt`. */
  readonly receive: (write: Write, at: number, dueAt: number) => void
  /** Copies the data of another replica as of `now`, and replaces its own entries with it at `dueAt`. */
  readonly takeOver: (source: Replica, now: number, dueAt: number) => void
  /** Drops all entries and received writes. */
  readonly empty: () => void
  /** Applies the writes that are due at this time, in order. */
  readonly applyDue: (now: number) => void
  /** @internal The data that {@link takeOver} copies. */
  readonly contents: (now: number) => Contents
}

interface Contents {
  readonly entries: ReadonlyArray<readonly [key: string, entry: NodeEntry]>
  readonly pending: ReadonlyArray<Pending>
}

/** A replica that holds these entries. */
export const make = (entries: Keyspace): Replica => {
  let pending: Array<Pending> = []
  let first = 0
  let incoming: { readonly entries: Contents["entries"]; readonly dueAt: number } | undefined

  return {
    entries,
    receive: (write, at, dueAt) => {
      pending.push({ write, at, dueAt })
    },
    takeOver: (source, now, dueAt) => {
      const contents = source.contents(now)
      incoming = { entries: contents.entries, dueAt }
      pending = [...contents.pending]
      first = 0
    },
    empty: () => {
      entries.replace([])
      incoming = undefined
      pending = []
      first = 0
    },
    applyDue: (now) => {
      if (incoming !== undefined) {
        if (incoming.dueAt > now) return
        entries.replace(incoming.entries)
        incoming = undefined
      }
      for (let next = pending[first]; next !== undefined && next.dueAt <= now; next = pending[++first]) {
        entries.apply(next.write, next.at)
      }
      // Applied writes are removed only once they make up half of the list, because each removal copies the rest.
      if (first > 0 && first * 2 >= pending.length) {
        pending = pending.slice(first)
        first = 0
      }
    },
    contents: (now) => ({ entries: incoming?.entries ?? entries.list(now), pending: pending.slice(first) })
  }
}
