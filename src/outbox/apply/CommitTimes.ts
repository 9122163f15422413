/**
 * Bounds how long ago a transaction can have committed, for the metric of the outbox's lag. A change record has the
 * time of its write, which may be long before its commit, and nobody could apply the record in between. PostgreSQL
 * keeps no commit times by default, but a transaction that was open in a recent snapshot has committed later.
 */
import type { Snapshot } from "./Cursor.ts"

/** Snapshots are kept about this many milliseconds apart. */
const spacing = 500

/** How many snapshots are kept. They reach back further than the lag that raises the alarm. */
const maxSnapshots = 120

const isOpen = ({ next, running }: Snapshot, xid: number) => xid >= next || running.includes(xid)

export class CommitTimes {
  /** Snapshots with the times at which they were asked for, the oldest first. */
  readonly #history: Array<{ readonly snapshot: Snapshot; readonly at: number }> = []

  add(snapshot: Snapshot, at: number): void {
    const isDense = at - (this.#history.at(-2)?.at ?? -Infinity) < spacing
    if (isDense) this.#history.pop()
    else if (this.#history.length === maxSnapshots) this.#history.shift()
    this.#history.push({ snapshot, at })
  }

  /**
   * Returns the last time at which transaction `xid`, whose record was seen in `snapshot`, was still open, or minus
   * infinity if that is not known. A record whose transaction seems to be open even in `snapshot` comes from another
   * server's dump.
   */
  notBefore(snapshot: Snapshot, xid: number): number {
    if (isOpen(snapshot, xid)) return -Infinity
    return Math.max(...this.#history.filter((old) => isOpen(old.snapshot, xid)).map(({ at }) => at))
  }
}
