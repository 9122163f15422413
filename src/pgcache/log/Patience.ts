/**
 * How long a confirmation, the query by which `PgCache.layer` asks what has changed, may go unanswered. All reads wait
 * for it, so a connection that has fallen silent must be given up soon. But a database that is merely slow must not get
 * all reads and new connections on top. Only a late answer tells the two apart, so the last attempt has the layer's
 * whole `timeout`, and a late answer makes the next ones wait longer.
 */
import * as Effect from "effect/Effect"
import { hasCode } from "../../tables/connection/Pool.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import { NoAnswer, type Query } from "../../tables/connection/Session.ts"

/** A connection counts as silent after so many milliseconds, unless answers have been slow. Tests change it. */
export const limits = { silence: 1000 }

/** The layer's pool has two connections, and a firewall may have forgotten both. */
const shortAttempts = 2

/** Whether a query has ended by the layer's timeout, here or on the server. */
export const isLate = (error: unknown): boolean => error instanceof NoAnswer || hasCode(error, /^57014$/)

/** All times are milliseconds. */
export class Patience {
  readonly #timeout: number
  /** The timeout that a slow answer justifies: three times its duration. It shrinks by half a second each second. */
  #allowance = 0
  #allowanceAt = 0
  /** The timeout of the running attempt. */
  forAttempt: number

  constructor(timeout: number) {
    this.#timeout = timeout
    this.forAttempt = timeout
  }

  /** How long reads wait for a confirmation, before they run their loads. That leaves room for a second attempt. */
  forReads(): number {
    return Math.min(1.5 * this.#silenceLimit(RealTime.now()), this.#timeout)
  }

  /** Sends a confirmation, and again on another connection if it gets no answer in time. */
  attempts<A>(send: () => Query<A>, left = shortAttempts): Query<A> {
    const sentAt = RealTime.now()
    this.forAttempt = left === 0 ? this.#timeout : Math.min(this.#silenceLimit(sentAt), this.#timeout)
    const mayRepeat = this.forAttempt < this.#timeout
    return Effect.matchEffect(send(), {
      onFailure: (error) => (mayRepeat && isLate(error) ? this.attempts(send, left - 1) : Effect.fail(error)),
      onSuccess: (answer) => {
        const now = RealTime.now()
        this.#allowance = Math.max(this.#allowanceLeft(now), 3 * (now - sentAt))
        this.#allowanceAt = now
        return Effect.succeed(answer)
      }
    })
  }

  #allowanceLeft(now: number): number {
    return this.#allowance - (now - this.#allowanceAt) / 2
  }

  #silenceLimit(now: number): number {
    return Math.max(limits.silence, this.#allowanceLeft(now))
  }
}
