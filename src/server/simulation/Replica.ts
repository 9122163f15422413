/** The data of one raft group member: its entries, and the writes that it has received but not yet applied. */

import type { Keyspace, NodeEntry, Write } from "../node/Keyspace.ts"

/** A write that this member has received, and applies at `dueAt`. Times are in milliseconds since the epoch. */
interface Pending {
  readonly write: Write
  readonly committedAt: number
  readonly dueAt: number
}

export interface Replica {
  readonly entries: Keyspace
  readonly receive: (write: Write, committedAt: number, dueAt: number) => void
  /** Copies the data of another replica as of `now`, and replaces its own entries with it at `dueAt`. */
  readonly copyFrom: (source: Replica, now: number, dueAt: number) => void
  readonly clear: () => void
  /** Applies the writes that are due at this time, in order. */
  readonly applyDue: (now: number) => void
  /** @internal The data that {@link copyFrom} copies. */
  readonly contents: (now: number) => Contents
}

interface Contents {
  readonly entries: ReadonlyArray<readonly [key: string, entry: NodeEntry]>
  readonly pending: ReadonlyArray<Pending>
}

export const make = (entries: Keyspace): Replica => {
  let pending: Array<Pending> = []
  let appliedCount = 0
  /** The entries that `copyFrom` has copied. No pending write is applied until they have replaced this member's. */
  let incoming: { readonly entries: Contents["entries"]; readonly dueAt: number } | undefined

  return {
    entries,
    receive: (write, committedAt, dueAt) => {
      pending.push({ write, committedAt, dueAt })
    },
    copyFrom: (source, now, dueAt) => {
      const contents = source.contents(now)
      incoming = { entries: contents.entries, dueAt }
      pending = [...contents.pending]
      appliedCount = 0
    },
    clear: () => {
      entries.replace([])
      incoming = undefined
      pending = []
      appliedCount = 0
    },
    applyDue: (now) => {
      if (incoming !== undefined) {
        if (incoming.dueAt > now) return
        entries.replace(incoming.entries)
        incoming = undefined
      }
      for (let next = pending[appliedCount]; next !== undefined && next.dueAt <= now; next = pending[++appliedCount]) {
        entries.apply(next.write, next.committedAt)
      }
      // Applied writes are removed only once they make up half of the list, because each removal copies the rest.
      if (appliedCount > 0 && appliedCount * 2 >= pending.length) {
        pending = pending.slice(appliedCount)
        appliedCount = 0
      }
    },
    contents: (now) => ({ entries: incoming?.entries ?? entries.list(now), pending: pending.slice(appliedCount) })
  }
}
