/**
 * The last change of each tag (a name for some rows), as far back as `maxBytes` allows. It checks the values that were
 * not in memory when PostgreSQL reported a change: those of running loads, and those of other processes. **A change
 * that is forgotten counts as one of its whole table, so a value may be refused needlessly, but an old one is never
 * accepted.**
 *
 * A **confirmation** is a query for new changes. Suppose that confirmation 12 brings a change of `users/id=7`. A load
 * that relies on confirmation 10 is then not stored if it has read that user, and is if it has read user 8. Once the
 * change is forgotten, neither is. The table with the most changes forgets first, so that a job on one table costs the
 * loads of the others nothing.
 */
import { tableOf } from "../../cache/tags/TableTagPrefix.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as Snapshot from "./Snapshot.ts"
import { type Conditions, type Kept, plainOf } from "./TagConditions.ts"

/** One confirmation: when it was sent, by a counter of the process, and which transactions it has seen. */
export interface Position {
  readonly sequenceNumber: number
  readonly snapshot: Snapshot.Snapshot
}

interface Change {
  readonly position: Position
  /**
   * The transactions that this confirmation has reported for the tag. A snapshot that sees them also sees the tag's
   * earlier changes. If they are unknown or forgotten, a snapshot must instead include all of `position`'s.
   */
  readonly xids: ReadonlyArray<number> | undefined
  /** The columns that the change has left unchanged, if it is an update. */
  readonly kept: Kept
}

/** The last change of a tag, and before it those that have left other columns unchanged (`kept`), the newest first. */
type Changes = ReadonlyArray<Change>

/** A tag remembers so many changes. The oldest then counts as one of all columns. */
const maxChanges = 6

const withChange = (earlier: Changes, change: Change): Changes => {
  if (change.kept === undefined) return [change]
  const all = [change, ...earlier.filter(({ kept }) => kept !== change.kept)]
  const oldest = all.length > maxChanges ? all[maxChanges - 1] : undefined
  return oldest === undefined ? all : [...all.slice(0, maxChanges - 1), { ...oldest, kept: undefined }]
}

/** The bytes of a tag's changes on the heap. Each may be the only one that holds its snapshot. */
const sizeOf = (tag: string, changes: Changes) =>
  changes.reduce(
    (sum, { position, xids }) => sum + 400 + 8 * (xids?.length ?? 0) + 2 * position.snapshot.text.length,
    tag.length
  )

class Table {
  readonly changes = new Lru<string, Changes>(Infinity, Infinity, sizeOf)
  /** The last change that it has forgotten, if there is one. It stands for that of each tag that `changes` lacks. */
  forgotten: Changes = []
  /** The sequence number of its last change. */
  changedAt = 0
}

export class History {
  readonly #maxBytes: number
  readonly #conditions: Conditions
  readonly #tables = new Map<string | undefined, Table>()
  /** No change from before this position is known. */
  #start: Position | undefined
  /** The sequence number of the last change. */
  #changedAt = 0
  #bytes = 0

  constructor(maxBytes: number, conditions: Conditions) {
    this.#conditions = conditions
    this.#maxBytes = maxBytes
  }

  get bytes(): number {
    return this.#bytes
  }

  add(tag: string, xids: ReadonlyArray<number>, position: Position, kept?: Kept): void {
    const table = this.#tables.getOrInsertComputed(tableOf(tag), () => new Table())
    const before = table.changes.total
    table.changedAt = position.sequenceNumber
    this.#changedAt = position.sequenceNumber
    // If a table's change records are too many, the confirmation gives one record for the whole table. That record
    // names a transaction that is still open, and may stay so for long, so its `xids` count as unknown.
    const known = xids.every((xid) => Snapshot.sees(position.snapshot, xid)) ? xids : undefined
    table.changes.set(tag, withChange(table.changes.get(tag) ?? table.forgotten, { position, xids: known, kept }))
    this.#bytes += table.changes.total - before
    while (this.#bytes > this.#maxBytes) this.#forgetOne()
  }

  /** Forgets all changes, since some before this position may be unknown. */
  restart(position: Position): void {
    this.#tables.clear()
    this.#bytes = 0
    this.#start = position
  }

  /** Like `restart`, for the table with this tag. Call it after the changes of that position have been added. */
  restartTable(tag: string, position: Position): void {
    const table = new Table()
    table.forgotten = [{ position, xids: undefined, kept: undefined }]
    table.changedAt = position.sequenceNumber
    this.#changedAt = position.sequenceNumber
    this.#bytes -= this.#tables.get(tableOf(tag))?.changes.total ?? 0
    this.#tables.set(tableOf(tag), table)
  }

  /** Whether none of these tags has changed after the confirmation with this sequence number. */
  isUnchangedSince(sequenceNumber: number, tags: ReadonlyArray<string>): boolean {
    if (this.#start === undefined || sequenceNumber < this.#start.sequenceNumber) return false
    if (this.#changedAt <= sequenceNumber) return true
    return tags.every((tag) => {
      const table = this.#tables.get(tableOf(tag))
      if (table === undefined || table.changedAt <= sequenceNumber) return true
      return (this.#lastChange(table, tag)?.position.sequenceNumber ?? sequenceNumber) <= sequenceNumber
    })
  }

  /** Whether a snapshot sees each change of these tags that this process has received, or may have missed. */
  isSeenBy(snapshot: Snapshot.Snapshot, tags: ReadonlyArray<string>): boolean {
    if (this.#start === undefined || !Snapshot.includes(snapshot, this.#start.snapshot)) return false
    return tags.every((tag) => {
      const table = this.#tables.get(tableOf(tag))
      const change = table && this.#lastChange(table, tag)
      if (change === undefined) return true
      return (
        change.xids?.every((xid) => Snapshot.sees(snapshot, xid)) ??
        Snapshot.includes(snapshot, change.position.snapshot)
      )
    })
  }

  /**
   * The last change that may have invalidated a value with this tag. Changes are stored under the tag without its
   * condition (`plainOf`). If the condition names the columns that were read, the updates that have left those
   * unchanged are skipped. The condition's further filters are ignored.
   */
  #lastChange({ changes, forgotten }: Table, tag: string): Change | undefined {
    return (changes.get(plainOf(tag)) ?? forgotten).find(({ kept }) => !this.#conditions.spares(tag, kept))
  }

  #forgetOne(): void {
    const largest = this.#tables
      .values()
      .reduce((one, other) => (one.changes.total >= other.changes.total ? one : other))
    for (const [tag, changes] of largest.changes) {
      largest.changes.delete(tag)
      largest.forgotten = changes.slice(0, 1).map(({ position }) => ({ position, xids: undefined, kept: undefined }))
      this.#bytes -= sizeOf(tag, changes)
      return
    }
  }
}
