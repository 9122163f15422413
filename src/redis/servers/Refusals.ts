/**
 * Finds out whether a server keeps refusing commands because of its state, as with `CLUSTERDOWN`. Once that has lasted
 * for `attemptTimeout`, refused commands fail without a retry.
 */
import type { Fault } from "../../core/model/GhostDBError.ts"
import { isUnavailable } from "../connection/Faults.ts"

export class Refusals {
  areLasting = false
  lastAt = -Infinity
  /** When a caller first left a refused write. A served write or `attemptTimeout` without refusals resets it. */
  #firstAbandonedAt: number | undefined
  readonly #now: () => number
  readonly #attemptTimeout: number

  constructor(now: () => number, attemptTimeout: number) {
    this.#now = now
    this.#attemptTimeout = attemptTimeout
  }

  add(): void {
    if (!this.#isRecent()) this.#firstAbandonedAt = undefined
    this.lastAt = this.#now()
  }

  /** Records that a command has been retried for `attemptTimeout`, and has ended with `fault`. */
  onRetriesExhausted(fault: Fault): void {
    this.areLasting ||= isUnavailable(fault)
  }

  /**
   * Records that a command is not retried after `fault`, because its caller has left. No such command is retried for a
   * whole `attemptTimeout`, so the time is counted from the first of them.
   */
  onAbandoned(fault: Fault): void {
    if (!isUnavailable(fault)) return
    this.#firstAbandonedAt ??= this.#now()
    this.areLasting ||= this.lastAt >= this.#firstAbandonedAt + this.#attemptTimeout
  }

  /** A server may serve some commands and refuse others, so a served one ends the refusals only if none is recent. */
  onServed(isReadOnly: boolean): void {
    if (!isReadOnly) this.#firstAbandonedAt = undefined
    if (this.areLasting) this.areLasting = this.#isRecent()
  }

  #isRecent(): boolean {
    return this.#now() < this.lastAt + this.#attemptTimeout
  }
}
