/**
 * Keeps entries whose reloads fail from taking all of a store's `maxReloads`. A page reads its keys in the same order
 * each time, so its first ones would get every permit, and the others would stay stale.
 *
 * There is no queue. Instead, an entry whose reload has failed skips as many turns as the entries need that were refused
 * meanwhile. That number adds up over its failures, so even an entry that is seldom read finds a free permit in the end.
 */
import { Lru } from "../../core/runtime/Lru.js"

/** A reload of an entry, with the store's count of refusals at its start. */
export interface Turn {
  readonly entry: string
  readonly since: number
}

/** The turns that an entry skips after a failed reload. */
interface Penalty {
  /** The entry gives way only to those that were refused after this count, and have not been reloaded since. */
  readonly since: number
  readonly turns: number
  /** A skipped turn lasts as many milliseconds as the failed reload did, or a popular entry would skip all at once. */
  readonly turnLength: number
  skipped: number
  nextTurnAt: number
}

/** Only this many refused entries are remembered, which limits the turns that one failure can cost. */
const mostRefused = 64

export class ReloadTurns {
  #refusals = 0
  /** The entries that have not been reloaded since they were refused, each with the count at its last refusal. */
  readonly #refused = new Lru<string, number>(mostRefused)
  readonly #penalties = new Lru<string, Penalty>(10_000)

  /** Whether an entry may be reloaded now, by the monotonic clock. If not, it records a refusal or a skipped turn. */
  ask(entry: string, now: number, hasFreePermit: boolean): boolean {
    if (this.#skips(entry, now)) return false
    if (!hasFreePermit) this.#refused.set(entry, ++this.#refusals)
    return hasFreePermit
  }

  begin(entry: string): Turn {
    this.#refused.delete(entry)
    return { entry, since: this.#refusals }
  }

  /** Records a reload that has failed after `took` milliseconds. */
  failed({ entry, since }: Turn, took: number, maxReloads: number): void {
    const before = this.#penalties.get(entry) ?? { since, turns: 0 }
    const turns = before.turns + Math.ceil(this.#refusedSince(since) / maxReloads)
    if (turns === 0) return
    this.#penalties.set(entry, { since: before.since, turns, turnLength: took, skipped: 0, nextTurnAt: -Infinity })
  }

  #skips(entry: string, now: number): boolean {
    const penalty = this.#penalties.get(entry)
    if (penalty === undefined || this.#refusedSince(penalty.since) === 0) return false
    if (now < penalty.nextTurnAt) return true
    if (penalty.skipped === penalty.turns) return false
    penalty.skipped++
    penalty.nextTurnAt = now + penalty.turnLength
    return true
  }

  #refusedSince(since: number): number {
    return [...this.#refused].filter(([, count]) => count > since).length
  }
}
