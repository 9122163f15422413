/**
 * Applies each write once, however often it is retried. A write's idempotency key names its sender, a **lane** (a slot
 * for one write in flight) and a serial number. For each lane, the node keeps a **receipt**: the last number and its
 * outcome.
 *
 * A repeat gets that outcome again, and a lower number is refused. So is a write that has taken longer than its sender
 * allows, if its key was written meanwhile.
 */
import { type IdempotencyKey, keptFor } from "../../core/model/IdempotencyKey.ts"

interface Receipt<A> {
  readonly serial: number
  readonly outcome: A
}

/** The most receipts in one generation. Two full ones take about 8 MB. */
const capacity = 32_768

/** The receipts of one server, in two generations, so that the older ones are dropped all at once. */
export class Receipts<A> {
  #young = new Map<string, Receipt<A>>()
  #old = new Map<string, Receipt<A>>()
  #youngSince = -Infinity

  /**
   * Runs `apply` unless the write is a repeat, and returns its outcome, or undefined if it is refused. `isWrittenSince`
   * says whether the write's key may have been written after a time.
   */
  once(
    idempotencyKey: IdempotencyKey,
    now: number,
    isWrittenSince: (time: number) => boolean,
    apply: () => A
  ): A | undefined {
    const lane = `${idempotencyKey.sender} ${idempotencyKey.lane}`
    const receipt = this.#young.get(lane) ?? this.#old.get(lane)
    if (receipt !== undefined && receipt.serial >= idempotencyKey.serial) {
      return receipt.serial === idempotencyKey.serial ? receipt.outcome : undefined
    }
    if (isEarly(idempotencyKey, now) || (isLate(idempotencyKey, now) && isWrittenSince(idempotencyKey.sentAt)))
      return undefined
    if (this.#young.size >= capacity || now - this.#youngSince > keptFor) {
      this.#old = this.#young
      this.#young = new Map()
      this.#youngSince = now
    }
    const outcome = apply()
    this.#young.set(lane, { serial: idempotencyKey.serial, outcome })
    return outcome
  }
}

/** Whether the write has taken longer to arrive than the `within` milliseconds that its sender allows. */
export const isLate = ({ sentAt, within }: IdempotencyKey, now: number): boolean => now > sentAt + within

/** Whether the sender's clock is ahead. Its writes are refused, since `isLate` could not recognize the late ones. */
export const isEarly = ({ sentAt, within }: IdempotencyKey, now: number): boolean => now < sentAt - within
