/**
 * Load shedding for a server that answers, but more slowly than requests come, as over a full link. It is **congested**
 * once its oldest request is overdue and the queue behind that keeps growing. It then gets only as many reads at a time
 * as it has answered within the last read timeout, so the link stays in use, and the rest fail at once.
 *
 * A long queue alone is no congestion: that of one burst shrinks, and that of a fixed number of callers keeps its length.
 * Times are the ticks of `CircuitBreaker.ts`, and a batch counts as one request.
 */
import type { Fault, NoMoreServers } from "../model/GhostDBError.js"

/** A read that is shed fails with this fault. Its reason counts against no node, and is not retried. */
export const fault: Fault = {
  reason: "QueueTimeout",
  detail: "congested: more reads wait than the server and its link answer within the store's readTimeout"
}

/** Whether a command has failed only because it was shed. */
export const isCauseOf = ({ failures }: NoMoreServers): boolean =>
  failures.length > 0 && failures.every(({ detail }) => detail === fault.detail)

/** An overdue queue may grow by this share of its length, since a fixed number of callers are not all in it at once. */
const growth = 1 / 2

/** A queue that shrinks may first grow by chance: by this share of its length, and by `spare` requests. */
const [noise, spare] = [1 / 16, 2]

/** A congestion ends after this many timeouts without shedding, counted from the last read that was shed behind a slow one. */
const timeoutsToEnd = 2

/** The oldest request that waits. */
export interface Oldest {
  /** It is the same for all requests of a batch. */
  readonly batch: object
  readonly waited: number
  readonly isOverdue: boolean
}

/** What is known of a queue while its oldest request is overdue. */
interface Overdue {
  /** The request that was overdue first, until it has ended. */
  first: Oldest | undefined
  /** A backlog above this is congestion. */
  ceiling: number
}

/** The queue of one server. */
export class Congestion {
  /** The requests that wait now, those that were ever sent, and those that were ever answered. */
  #queued = 0
  #sent = 0
  #answered = 0
  /** The values of `#answered` at the ticks of the last timeout, the oldest first. */
  readonly #history: Array<number> = []
  #overdue: Overdue | undefined
  /** The ticks until the congestion ends; 0 if there is none. */
  #ticksLeft = 0
  #hasShed = false

  constructor(private readonly ticksOfTimeout: number) {}

  get isCongested(): boolean {
    return this.#ticksLeft > 0
  }

  /** Whether a further read must fail at once. One may always wait, and each answer makes room for one more. */
  sheds(): boolean {
    if (!this.isCongested || this.#queued < Math.max(this.#answered - (this.#history[0] ?? 0), 1)) return false
    this.#hasShed = true
    return true
  }

  sent(): void {
    this.#queued++
    this.#sent++
  }

  /** A request has left the queue. Without an answer, it stays part of the backlog, since the server may still have it. */
  ended(isAnswered: boolean): void {
    this.#queued--
    if (isAnswered) this.#answered++
  }

  tick(oldest: Oldest | undefined): void {
    if (this.#history.push(this.#answered) > this.ticksOfTimeout) this.#history.shift()
    // Shedding alone only stops the countdown. If it restarted it, a healthy server would never get a whole burst again.
    const goesOn = this.#hasShed && oldest !== undefined && oldest.waited >= this.ticksOfTimeout / 2
    if (this.#isGrowing(oldest) || goesOn) this.#ticksLeft = timeoutsToEnd * this.ticksOfTimeout
    else if (this.isCongested && !this.#hasShed) this.#ticksLeft--
    this.#hasShed = false
  }

  #isGrowing(oldest: Oldest | undefined): boolean {
    if (oldest?.isOverdue !== true || this.isCongested) {
      this.#overdue = undefined
      return false
    }
    const backlog = this.#sent - this.#answered
    this.#overdue ??= { first: oldest, ceiling: backlog + this.#queued * growth + spare }
    const overdue = this.#overdue
    if (overdue.first === undefined) return backlog > overdue.ceiling
    // Requests pile up behind one large value or batch, and are answered soon after it. So the queue must
    // still grow when that has ended.
    overdue.ceiling = Math.max(overdue.ceiling, backlog + this.#queued * noise + spare)
    if (overdue.first.batch !== oldest.batch) overdue.first = undefined
    return false
  }
}
