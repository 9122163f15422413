/**
 * Helps to decide which misses are worth caching. A query whose results mostly end unread stops being cached, apart
 * from an occasional **trial**: a load whose result is cached to see whether it gets a hit. This file tells whether a
 * key has missed before, and when its next trial is due. It is a hash table of fixed size, in which a collision evicts,
 * and only costs a load.
 */
import * as Hash from "effect/Hash"

/** Tests change these limits. */
export const limits = {
  /**
   * A key that is not worth caching gets a trial once in so many calls. It is a prime, so that trials do not fall in
   * step with periodic writes.
   */
  trialInterval: 199,
  /** So many further loads of a key are cached after one of its results was read. */
  loadsAfterHit: 3
}

const bits = 15

/** The product spreads similar texts over the high bits, which choose a key's index. */
export const hashOf = (key: string): number => Math.imul(Hash.string(key), 0x9e3779b1)

const indexOf = (hash: number) => hash >>> (32 - bits)

export class KeyHistory {
  readonly #hashes = new Int32Array(2 ** bits)
  /** When each key has last missed, in milliseconds, which wrap around. */
  readonly #times = new Int32Array(2 ** bits)
  /** How many calls precede each key's next trial. A negative number counts the loads that a hit has earned it. */
  readonly #waits = new Int16Array(2 ** bits)

  /** Records a miss, and says whether the key has had another in the last so many milliseconds. */
  isRepeated(hash: number, now: number, within: number): boolean {
    const at = indexOf(hash)
    const isRepeated = this.#hashes[at] === hash && ((now - (this.#times[at] ?? 0)) | 0) < within
    // Keys begin at different points of the interval, so that some of them are tried at each pass over many.
    if (this.#hashes[at] !== hash) this.#set(hash, (hash >>> 0) % limits.trialInterval)
    this.#times[at] = now
    return isRepeated
  }

  hasEarnedLoad(hash: number): boolean {
    return this.#waitOf(hash) < 0
  }

  /** Counts a call towards the key's next trial, and says whether this is it. */
  takeTrial(hash: number): boolean {
    const wait = this.#waitOf(hash)
    this.#set(hash, (wait > 0 ? wait : limits.trialInterval) - 1)
    return wait === 0
  }

  onRead(hash: number): void {
    this.#set(hash, -limits.loadsAfterHit)
  }

  onLoaded(hash: number): void {
    if (this.hasEarnedLoad(hash)) this.#set(hash, this.#waitOf(hash) + 1)
  }

  #waitOf(hash: number): number {
    return this.#hashes[indexOf(hash)] === hash ? (this.#waits[indexOf(hash)] ?? 0) : 0
  }

  #set(hash: number, wait: number): void {
    this.#hashes[indexOf(hash)] = hash
    this.#waits[indexOf(hash)] = wait
  }
}
