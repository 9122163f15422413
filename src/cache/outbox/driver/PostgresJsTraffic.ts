/** Counts what the application asks of a pool of postgres.js, since version 3 does not tell. */
import type { Demand } from "./Connection.js"
import { Holds } from "./Holds.js"

/** Calls `onEnd` when a query has ended, without sending it, as its own `then` would. */
const after = (query: Promise<unknown>, onEnd: (outcome: unknown) => void): void =>
  void Promise.prototype.then.call(query, onEnd, onEnd)

export class Traffic implements Demand {
  /** The calls of `begin` and `reserve` that hold a connection or are waiting for one. */
  readonly holds = new Holds()
  readonly #max: number
  /** How many queries of the pool itself run or are queued. */
  #running = 0
  /** How many of them are a `COPY`, and how many of those have no stream yet. */
  #copies = 0
  #startingCopies = 0
  readonly #onEnd = () => void this.#running--

  constructor(max: number) {
    this.#max = max
  }

  /** Whether no connection is left for a query of the pool. */
  get isFull(): boolean {
    return this.holds.size >= this.#max
  }

  /** Whether a caller has no connection of its own, and so is queued for one or behind another's query. */
  readonly hasQueue = (): boolean => this.holds.size + this.#running > this.#max

  /**
   * Whether another query could harm a `COPY`. Version 3 may put it right behind one that has no stream yet, and the
   * server then aborts the `COPY`, whose stream may still report success. If no connection is free, it may also put it
   * behind the last row, and both then hang behind some PgBouncers.
   */
  get hasCopyAtRisk(): boolean {
    return this.#startingCopies > 0 || (this.#copies > 0 && this.holds.size + this.#running >= this.#max)
  }

  count(query: Promise<unknown>): void {
    this.#running++
    after(query, this.#onEnd)
  }

  /** Counts a query whose result is a stream, until that has closed. */
  copy(query: Promise<unknown>): void {
    this.#running++
    this.#copies++
    this.#startingCopies++
    const end = () => {
      this.#copies--
      this.#running--
    }
    after(query, (outcome) => {
      this.#startingCopies--
      const stream = Object(outcome)
      if (stream.destroyed === false) stream.once("close", end)
      else end()
    })
  }

  /** Counts a cursor from its first read until its last. */
  cursor(rows: AsyncIterable<unknown>): AsyncIterable<unknown> {
    const begin = () => void this.#running++
    const end = this.#onEnd
    return {
      async *[Symbol.asyncIterator]() {
        begin()
        try {
          yield* rows
        } finally {
          end()
        }
      }
    }
  }
}
