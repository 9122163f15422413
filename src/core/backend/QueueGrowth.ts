/**
 * Tells an overload from a long queue that does no harm. The queue of one burst shrinks, and that of a fixed number of
 * callers keeps its length. Only that of an overload goes on growing once its oldest request is overdue.
 */

/** The requests to all of a client's servers. They count together, since a job's callers drift among the servers. */
export interface Totals {
  queued: number
  /** This includes those that were given up, because their servers may still have them. */
  unanswered: number
}

/** The oldest request that waits for a server. */
export interface Oldest {
  /** It is the same for all requests of a batch. */
  readonly batch: object
  /** In the ticks of `CircuitBreaker.ts`. */
  readonly waited: number
  readonly isOverdue: boolean
}

/** An overdue queue may grow by this share of its length, since a fixed number of callers are not all in it at once. */
const growth = 1 / 2

/** A queue that shrinks may first grow by chance: by this share of its length, and by `spare` requests. */
const [noise, spare] = [1 / 16, 2]

/** What is known of a queue that has lately been overdue. */
interface Overdue {
  /** The batch that was overdue first, until it has ended. */
  first: object | undefined
  /** More unanswered requests than this are an overload. */
  ceiling: number
  /** The ticks since a request was last overdue. */
  inTimeFor: number
}

export class QueueGrowth {
  #overdue: Overdue | undefined

  constructor(
    private readonly ticksOfTimeout: number,
    private readonly totals: Totals
  ) {}

  /** Takes note of a tick, and says whether the server is overloaded. */
  isGrowing(oldest: Oldest | undefined): boolean {
    if (oldest?.isOverdue !== true) {
      // Uploads travel in convoys, whose first requests are quick, so one request in time does not end the watch.
      if (this.#overdue !== undefined && ++this.#overdue.inTimeFor > 2 * this.ticksOfTimeout) this.forget()
      return false
    }
    const { queued, unanswered } = this.totals
    this.#overdue ??= { first: oldest.batch, ceiling: unanswered + queued * growth + spare, inTimeFor: 0 }
    const overdue = this.#overdue
    overdue.inTimeFor = 0
    if (overdue.first === undefined) return unanswered > overdue.ceiling
    // Requests pile up behind one large value or batch, and are answered soon after it. So the queue must still grow
    // when that has ended.
    overdue.ceiling = Math.max(overdue.ceiling, unanswered + queued * noise + spare)
    if (overdue.first !== oldest.batch) overdue.first = undefined
    return false
  }

  forget(): void {
    this.#overdue = undefined
  }
}
