/**
 * What a process remembers of the log: the last change of each tag, as far back as its room allows. That judges values
 * which were not in memory when a note arrived, which are those of running loads and those of other processes.
 */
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

export class History {
  readonly #changes: Lru<string, Change>
  /** All changes after this position are known. */
  #start: Position | undefined

  constructor(maxBytes: number) {
    this.#changes = new Lru(Infinity, maxBytes, sizeOf, (_, { position }) => this.#forgetUpTo(position))
  }

  get bytes(): number {
    return this.#changes.total
  }

  add(tag: string, xids: ReadonlyArray<number>, position: Position): void {
    if (!this.#changes.set(tag, { position, xids })) this.#forgetUpTo(position)
  }

  /** Forgets all changes, since some before this position may be unknown. */
  restart(position: Position): void {
    this.#changes.clear()
    this.#start = position
  }

  /** Rule 5: whether none of these tags has changed after the confirmation with this ticket. */
  isUnchangedSince(ticket: number, tags: ReadonlyArray<string>): boolean {
    if (this.#start === undefined || ticket < this.#start.ticket) return false
    return tags.every((tag) => (this.#changes.get(tag)?.position.ticket ?? ticket) <= ticket)
  }

  /** Whether a snapshot of this epoch sees each change of these tags that this process has received, or may have missed. */
  isSeenBy(snapshot: Snapshot.Snapshot, tags: ReadonlyArray<string>): boolean {
    if (this.#start === undefined || !Snapshot.includes(snapshot, this.#start.snapshot)) return false
    return tags.every((tag) => this.#changes.get(tag)?.xids.every((xid) => Snapshot.sees(snapshot, xid)) ?? true)
  }

  #forgetUpTo(position: Position): void {
    if (this.#start === undefined || this.#start.ticket < position.ticket) this.#start = position
  }
}
