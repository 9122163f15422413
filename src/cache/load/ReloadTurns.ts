/**
 * Lets a store's keys take turns under `maxReloads`, which gives each running reload a **permit**. A page reads its
 * keys in the same order each time, so its first ones would get every permit if their reloads fail or their values
 * expire soon, and the others would stay stale.
 *
 * **Invariant: a key leaves a free permit unused only for the sake of a key that was already waiting at its own last
 * turn, and only for a limited number of reads.** There is no queue, because a refused key may never be read again, and
 * a permit that was kept for it would be lost.
 *
 * For example, a store has one permit, and a page reads A and then B, which are stale at each visit. Events are ordered
 * by the store's count of refusals so far:
 *
 *     visit 1    A reloads (lastTurn 0)              B is refused (since 1, refusedAt 1)
 *     visit 2    A reloads (askedAt 1, lastTurn 1)   B is refused (since 1, refusedAt 2)
 *     visit 3    A skips its reload                  B gets the permit
 *
 * A skips because B was waiting at A's last turn, and has been refused since A last asked. Had B not been read in time,
 * A would skip four reads the next time, and while its own reloads fail, 16, 64 and so on. At most one read a second
 * counts, and the skipping ends as soon as B is reloaded.
 */
import { Lru } from "../../core/runtime/Lru.ts"

/** A key's first and last refusal since its last reload. Points in time are the store's counts of refusals. */
interface Wait {
  readonly since: number
  refusedAt: number
  isOver: boolean
}

/** A key that competes for permits. Its times are counts of refusals too. */
class Contender {
  /** The start of its last reload, or the end if that has failed. */
  lastTurn = 0
  hasFailed = false
  wait: Wait | undefined = undefined
  /** When it last found a free permit. */
  askedAt = 0
  readonly givesWayTo = new Map<Wait, Skips>()
}

/** The reads that a key skips for the sake of another. */
interface Skips {
  readonly total: number
  left: number
  /** The skipping key's `lastTurn` when they were set. */
  readonly lastTurn: number
  /** Reads before this time of the monotonic clock do not count, or a popular key would use up all at once. */
  nextAt: number
}

/** The skips grow by this factor: once for a key whose reloads succeed, and without a limit while they fail. */
const growth = 4

const millisPerSkip = 1000

/** A key remembers its skips for this many others, since some of them never come back. */
const maxWaits = 8

export class ReloadTurns {
  #refusals = 0
  readonly #contenders = new Lru<string, Contender>(10_000)
  /** The keys that were refused last. Each reload looks through them, so they are few. */
  readonly #refused = new Lru<string, Wait>(256)

  /** Records that a key has found no free permit. */
  refuse(key: string): void {
    const contender = this.#contenderOf(key)
    const refusedAt = ++this.#refusals
    contender.wait ??= { since: refusedAt, refusedAt, isOver: false }
    contender.wait.refusedAt = refusedAt
    this.#refused.set(key, contender.wait)
  }

  /** Whether a key leaves a free permit to others. If so, this read counts as skipped. */
  skips(key: string, now: number): boolean {
    const contender = this.#contenderOf(key)
    const ahead = this.#firstAheadOf(contender)
    contender.askedAt = this.#refusals
    for (const other of contender.givesWayTo.keys()) {
      if (other.isOver || contender.givesWayTo.size > maxWaits) contender.givesWayTo.delete(other)
    }
    if (ahead !== undefined) giveWay(contender, ahead, now)

    const open = [...contender.givesWayTo.values()].filter(({ left }) => left > 0)
    for (const skips of open.filter(({ nextAt }) => now >= nextAt)) {
      skips.left--
      skips.nextAt = now + millisPerSkip
    }
    return open.length > 0
  }

  /** Records the start of a key's reload, and returns the function that records its end. */
  begin(key: string): (hasFailed: boolean) => void {
    const contender = this.#contenderOf(key)
    contender.lastTurn = this.#refusals
    if (contender.wait !== undefined) contender.wait.isOver = true
    contender.wait = undefined
    this.#refused.delete(key)
    return (hasFailed) => {
      contender.hasFailed = hasFailed
      if (hasFailed) contender.lastTurn = this.#refusals
    }
  }

  /** The longest waiting of the keys that a key should give way to. */
  #firstAheadOf(contender: Contender): Wait | undefined {
    let first: Wait | undefined
    for (const [, other] of this.#refused) {
      const wasPassedOver = other.since <= contender.lastTurn
      const isStillRead = other.refusedAt > contender.askedAt
      // A key that waits itself gives way only to one that has waited longer.
      const hasWaitedLongest = other.since < ((first ?? contender.wait)?.since ?? Infinity)
      if (wasPassedOver && isStillRead && hasWaitedLongest) first = other
    }
    return first
  }

  #contenderOf(key: string): Contender {
    const contender = this.#contenders.get(key) ?? new Contender()
    this.#contenders.set(key, contender)
    return contender
  }
}

/**
 * Sets how many reads a key skips for a waiting key: one at first, and more if it has had another turn meanwhile. They
 * start anew only after a further refusal of that key, so they run out if that key is no longer read.
 */
const giveWay = ({ givesWayTo, hasFailed, lastTurn }: Contender, other: Wait, now: number): void => {
  const before = givesWayTo.get(other) ?? { total: 1, lastTurn }
  const grown = before.lastTurn === lastTurn ? before.total : before.total * growth
  const total = hasFailed ? grown : Math.min(grown, growth)
  givesWayTo.set(other, { total, left: total, lastTurn, nextAt: now })
}
