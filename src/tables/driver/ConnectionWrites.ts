/**
 * Follows the transactions on one connection of a wrapped driver (a `Writer`), to find the queries that commit a write.
 * Their answers must wait until the cache is invalidated. Each transaction has a `TransactionWrites` for that wait.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import type { InFlight } from "../connection/InFlight.ts"
import { markerComment } from "../connection/Pool.ts"
import * as Parsed from "../text/Parsed.ts"
import type { Step } from "../text/Steps.ts"
import type { Statement } from "./Sender.ts"
import { mayWrite, TransactionWrites } from "./TransactionWrites.ts"

/**
 * The **steps**, or SQL commands, of a text. A step's `control` is `begin`, `commit` or the like. The cache's own
 * queries, which end with the marker, count as having none.
 */
export const stepsOf = ({ text }: Statement): ReadonlyArray<Step> =>
  text?.endsWith(markerComment) ? [] : Parsed.stepsOf(text)

export const areReadOnly = (writer: Writer, steps: ReadonlyArray<Step>): boolean =>
  steps.every((step) => step.control === undefined && !mayWrite(writer, step.text))

export class ConnectionWrites {
  /** The writes of the open transaction. */
  open: TransactionWrites | undefined
  readonly #writer: Writer
  /** Counts the open transactions of the connection's pool. `#uncount` takes this one out. */
  readonly #ofPool: InFlight | undefined
  #uncount: (() => void) | undefined

  constructor(writer: Writer, ofPool?: InFlight) {
    this.#writer = writer
    this.#ofPool = ofPool
  }

  /**
   * Updates `open` for the steps of one query, and returns the writes that they commit, if any. If they commit
   * several times, it returns the first transaction's, whose wait also covers the later commits.
   */
  commitsOf(steps: ReadonlyArray<Step>): TransactionWrites | undefined {
    let committed: TransactionWrites | undefined
    /** The statements outside a transaction. They commit at the text's end, unless a `BEGIN` takes them in. */
    let implicit: TransactionWrites | undefined
    const commit = (writes: TransactionWrites | undefined) => {
      if (writes?.hasWritten === true) committed ??= writes
    }
    for (const step of steps) {
      const current = this.open ?? implicit
      if (step.control === undefined || step.control === "begin") {
        const writes = current ?? committed ?? TransactionWrites.fromNow(this.#writer)
        if (step.control === undefined) writes.observe(step.text)
        else this.#setOpen(writes)
        implicit = this.open === undefined ? writes : undefined
      } else {
        // A `COMMIT` whose transaction was not seen, such as a prepared one, counts as having written.
        const known = implicit?.hasWritten === true ? implicit : this.open
        if (step.control === "commit") commit(known ?? TransactionWrites.unknown(this.#writer))
        this.forget()
        implicit = undefined
      }
    }
    commit(implicit)
    return committed
  }

  forget(): void {
    this.#setOpen(undefined)
  }

  #setOpen(writes: TransactionWrites | undefined): void {
    if (writes === this.open) return
    this.open = writes
    this.#uncount?.()
    this.#uncount = writes && this.#ofPool?.begin()
  }
}
