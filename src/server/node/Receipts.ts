/** Applies each stamped write once. `core/model/Stamp.ts` explains the protocol. */
import { keptFor, type Stamp } from "../../core/model/Stamp.ts"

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
   * Returns the outcome of the write, or undefined if it is refused. `isWrittenSince` says whether what it would replace
   * may have been written after a time.
   */
  once(stamp: Stamp, now: number, isWrittenSince: (time: number) => boolean, apply: () => A): A | undefined {
    const lane = `${stamp.sender} ${stamp.lane}`
    const receipt = this.#young.get(lane) ?? this.#old.get(lane)
    if (receipt !== undefined && receipt.serial >= stamp.serial) {
      return receipt.serial === stamp.serial ? receipt.outcome : undefined
    }
    if (isEarly(stamp, now) || (isLate(stamp, now) && isWrittenSince(stamp.sentAt))) return undefined
    if (this.#young.size >= capacity || now - this.#youngSince > keptFor) {
      this.#old = this.#young
      this.#young = new Map()
      this.#youngSince = now
    }
    const outcome = apply()
    this.#young.set(lane, { serial: stamp.serial, outcome })
    return outcome
  }
}

export const isLate = ({ sentAt, within }: Stamp, now: number): boolean => now > sentAt + within

/** Whether the sender's clock is ahead, so that its late writes would not show. */
export const isEarly = ({ sentAt, within }: Stamp, now: number): boolean => now < sentAt - within
