/**
 * What a process remembers of the log: the last change of each tag, as far back as its room allows. That judges values
 * which were not in memory when a note arrived, which are those of running loads and those of other processes. The
 * table with the most changes forgets first, so that a job on one table costs the loads of the others nothing.
 */
import { tableOf } from "../../cache/tags/TableTagPrefix.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as Snapshot from "./Snapshot.ts"

/** One confirmation. Its `ticket` is the tick of `ReadGroups` at which it was sent. */
export interface Position {
  readonly ticket: number
  readonly snapshot: Snapshot.Snapshot
}

interface Change {
  readonly position: Position
  /** The transactions that this confirmation has reported for the tag. Who sees them also sees all earlier ones. */
  readonly xids: ReadonlyArray<number>
}

/** The bytes of a change on the heap. It may be the only one that holds its snapshot. */
const sizeOf = (tag: string, { position, xids }: Change) =>
  400 + tag.length + 8 * xids.length + 2 * position.snapshot.text.length

/** The changes of one table. */
class Table {
  readonly changes = new Lru<string, Change>(Infinity, Infinity, sizeOf)
  /** The position of the last change that it has forgotten. */
  forgotten: Position | undefined
  /** The ticket of its last change. */
  changedAt = 0
}

export class History {
  readonly #maxBytes: number
  readonly #tables = new Map<string | undefined, Table>()
  /** No change from before this position is known. */
  #start: Position | undefined
  /** The ticket of the last change. */
  #changedAt = 0
  #bytes = 0

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  get bytes(): number {
    return this.#bytes
  }

  add(tag: string, xids: ReadonlyArray<number>, position: Position): void {
    const table = this.#tables.getOrInsertComputed(tableOf(tag), () => new Table())
    const before = table.changes.total
    table.changedAt = position.ticket
    this.#changedAt = position.ticket
    table.changes.set(tag, { position, xids })
    this.#bytes += table.changes.total - before
    while (this.#bytes > this.#maxBytes) this.#forgetOne()
  }

  /** Forgets all changes, since some before this position may be unknown. */
  restart(position: Position): void {
    this.#tables.clear()
    this.#bytes = 0
    this.#start = position
  }

  /** Rule 5: whether none of these tags has changed after the confirmation with this ticket. */
  isUnchangedSince(ticket: number, tags: ReadonlyArray<string>): boolean {
    if (this.#start === undefined || ticket < this.#start.ticket) return false
    if (this.#changedAt <= ticket) return true
    return tags.every((tag) => {
      const table = this.#tables.get(tableOf(tag))
      if (table === undefined || table.changedAt <= ticket) return true
      return ((table.changes.get(tag)?.position ?? table.forgotten)?.ticket ?? ticket) <= ticket
    })
  }

  /** Whether a snapshot of this epoch sees each change of these tags that this process has received, or may have missed. */
  isSeenBy(snapshot: Snapshot.Snapshot, tags: ReadonlyArray<string>): boolean {
    if (this.#start === undefined || !Snapshot.includes(snapshot, this.#start.snapshot)) return false
    return tags.every((tag) => {
      const table = this.#tables.get(tableOf(tag))
      const change = table?.changes.get(tag)
      if (change !== undefined) return change.xids.every((xid) => Snapshot.sees(snapshot, xid))
      return table?.forgotten === undefined || Snapshot.includes(snapshot, table.forgotten.snapshot)
    })
  }

  #forgetOne(): void {
    const largest = this.#tables
      .values()
      .reduce((one, other) => (one.changes.total >= other.changes.total ? one : other))
    for (const [tag, change] of largest.changes) {
      largest.changes.delete(tag)
      largest.forgotten = change.position
      this.#bytes -= sizeOf(tag, change)
      return
    }
  }
}
