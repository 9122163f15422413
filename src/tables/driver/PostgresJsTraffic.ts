/**
 * Counts the queries and checkouts that occupy a pool of postgres.js, since version 3 does not tell. The outbox, whose
 * queries invalidate the cache after a write, needs to know whether the pool is full, and whether a writer that keeps
 * its connection while it waits for that invalidation holds up other callers.
 */

import { InFlight } from "../connection/InFlight.ts"
import type { PoolActivity } from "./PoolSender.ts"
import { Standstill } from "./Standstill.ts"

/** Calls `onEnd` when a query has ended, without sending it, as its own `then` would. */
const onQueryEnd = (query: Promise<unknown>, onEnd: (outcome: unknown) => void): void =>
  void Promise.prototype.then.call(query, onEnd, onEnd)

export class Traffic implements PoolActivity {
  /** The calls of `begin` and `reserve` that hold a connection or are waiting for one. */
  readonly checkouts = new InFlight()
  readonly transactions = new InFlight()
  /**
   * Detects a transaction that waits for another caller's load, while that load waits for a connection of the full
   * pool. A query on the pool takes a connection too, perhaps to wait for the locks of a transaction.
   */
  readonly deadlockDetector = new Standstill(() => this.checkouts.size + this.#running >= this.#max)
  readonly #max: number
  /** How many queries of the pool itself run or are queued. */
  #running = 0
  /** How many of those are a `COPY`. */
  #copies = 0
  #outboxQueries = 0
  readonly #onEnd = () => {
    this.#running--
    this.deadlockDetector.onProgress()
  }

  constructor(max: number) {
    this.#max = max
  }

  /** Whether no connection is left for a query of the pool. */
  get isFull(): boolean {
    return this.checkouts.size >= this.#max
  }

  /** Whether a caller has no connection of its own, and so is queued for one or behind another's query. */
  readonly hasQueue = (): boolean => this.checkouts.size + this.#running > this.#max

  /**
   * Whether a query of the outbox could harm a `COPY`, because no connection is free. Version 3 may then put the query
   * right behind the `COPY`, which the server aborts although its stream may report success.
   */
  get hasCopyAtRisk(): boolean {
    return this.#copies > 0 && this.checkouts.size + this.#running + this.#outboxQueries >= this.#max
  }

  countOfOutbox(query: Promise<unknown>): void {
    this.#outboxQueries++
    onQueryEnd(query, () => this.#outboxQueries--)
  }

  count(query: Promise<unknown>): void {
    this.#running++
    onQueryEnd(query, this.#onEnd)
  }

  /** Counts a query whose result is a stream, until that has closed. */
  copy(query: Promise<unknown>): void {
    this.#running++
    this.#copies++
    const end = () => {
      this.#copies--
      this.#running--
    }
    onQueryEnd(query, (outcome) => {
      const stream = Object(outcome)
      if (stream.destroyed === false) stream.once("close", end)
      else end()
    })
  }

  /**
   * Counts a cursor from its first read until its last. The iterator is written by hand, because a generator would add
   * a method `throw`, and would delay `return` while a read is pending.
   */
  cursor(rows: AsyncIterable<unknown>): AsyncIterable<unknown> {
    return {
      [Symbol.asyncIterator]: () => {
        const iterator = rows[Symbol.asyncIterator]()
        let state: "new" | "counted" | "ended" = "new"
        const end = () => {
          if (state === "counted") this.#running--
          state = "ended"
        }
        return {
          next: () => {
            if (state === "new") {
              state = "counted"
              this.#running++
            }
            const step = iterator.next()
            void Promise.resolve(step).then(({ done }) => done && end(), end)
            return step
          },
          return: async (value) => {
            end()
            return (await iterator.return?.(value)) ?? { done: true, value }
          }
        }
      }
    }
  }
}
