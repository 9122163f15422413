/**
 * Load shedding for a server that answers, but more slowly than requests come, as over a full link. It is **congested**
 * once its queue is overdue and keeps growing (`QueueGrowth.ts`). It then gets only as many reads at a time as it has
 * answered within the last read timeout, so the link stays in use, and the rest fail at once.
 *
 * A fixed number of callers can keep that going, since a caller who is shed comes back sooner. So a **trial** now and
 * then admits all reads again. Times are the ticks of `CircuitBreaker.ts`, and a batch counts as one request.
 */
import type { Fault, NoMoreServers } from "../model/GhostDBError.js"
import { type Oldest, QueueGrowth, type Totals } from "./QueueGrowth.js"

/** A read that is shed fails with this fault. Its reason counts against no node, and is not retried. */
export const fault: Fault = {
  reason: "QueueTimeout",
  detail: "congested: more requests wait than the server and its link answer within the store's readTimeout"
}

/** Whether a command has failed only because of a congestion. */
export const isCauseOf = ({ failures }: NoMoreServers): boolean =>
  failures.length > 0 && failures.every(({ detail }) => detail === fault.detail)

/** The durations, in read timeouts. */
const timeouts = {
  /** Shedding ends after so long without a shed read. */
  quiet: 2,
  /** The first trial comes after so long, and each further one after twice the last pause, up to the longest. */
  firstPause: 8,
  longestPause: 32,
  /** A trial succeeds after so long, and fails early if its queue would take longer than `trialQueue`. */
  trial: 8,
  trialQueue: 6
}

/** The fields that end in `Left` count down by ticks. `pause` is the time before a trial, in read timeouts. */
type State =
  | { readonly is: "open" }
  | { readonly is: "shedding"; readonly pause: number; pauseLeft: number; quietLeft: number; hasShed: boolean }
  | { readonly is: "trial"; readonly pause: number; readonly longestQueue: number; trialLeft: number }

const open: State = { is: "open" }

/** The queue of one server. */
export class Congestion {
  #state: State = open
  /** The requests that wait now, and those that were ever answered. */
  #queued = 0
  #answered = 0
  /** The values of `#answered` at the ticks of the last timeout, the oldest first. */
  readonly #history: Array<number> = []
  readonly #growth: QueueGrowth

  constructor(
    private readonly ticksOfTimeout: number,
    private readonly totals: Totals
  ) {
    this.#growth = new QueueGrowth(ticksOfTimeout, totals)
  }

  get isCongested(): boolean {
    return this.#state.is === "shedding"
  }

  get isOpen(): boolean {
    return this.#state.is === "open"
  }

  /** Whether a further read must fail at once. */
  sheds(): boolean {
    if (this.#state.is !== "shedding" || this.#queued < this.#limit) return false
    this.#state.hasShed = true
    return true
  }

  sent(): void {
    this.#queued++
    this.totals.queued++
    this.totals.unanswered++
  }

  ended(isAnswered: boolean): void {
    this.#queued--
    this.totals.queued--
    if (!isAnswered) return
    this.#answered++
    this.totals.unanswered--
  }

  tick(oldest: Oldest | undefined): void {
    if (this.#history.push(this.#answered) > this.ticksOfTimeout) this.#history.shift()
    this.#state = this.#next(this.#state, oldest)
  }

  /** The answers of the last timeout. One read may always wait, and each answer makes room for one more. */
  get #limit(): number {
    return Math.max(this.#answered - (this.#history[0] ?? 0), 1)
  }

  #next(state: State, oldest: Oldest | undefined): State {
    const { ticksOfTimeout } = this
    const isSlow = oldest !== undefined && oldest.waited >= ticksOfTimeout / 2
    switch (state.is) {
      case "open":
        return this.#growth.isGrowing(oldest) ? this.#shedding(timeouts.firstPause) : state
      case "trial": {
        // In the first timeout any queue grows, since the callers who were shed come back.
        const hasSettled = state.trialLeft <= (timeouts.trial - 1) * ticksOfTimeout
        if ((hasSettled && this.#growth.isGrowing(oldest)) || (isSlow && this.#queued > state.longestQueue))
          return this.#shedding(Math.min(2 * state.pause, timeouts.longestPause))
        return --state.trialLeft > 0 ? state : open
      }
      case "shedding": {
        // A read that is shed behind quick ones only holds the count, or a healthy server would never get a whole burst.
        if (!state.hasShed) state.quietLeft--
        else if (isSlow) state.quietLeft = timeouts.quiet * ticksOfTimeout
        state.hasShed = false
        if (state.quietLeft === 0) return open
        // The pause stands still while the link carries the queue from before the shedding.
        const isDrained = oldest === undefined || oldest.waited < 2 * ticksOfTimeout
        if (!isDrained || --state.pauseLeft > 0) return state
        const [longestQueue, trialLeft] = [timeouts.trialQueue * this.#limit, timeouts.trial * ticksOfTimeout]
        return { is: "trial", pause: state.pause, longestQueue, trialLeft }
      }
    }
  }

  #shedding(pause: number): State {
    const [pauseLeft, quietLeft] = [pause * this.ticksOfTimeout, timeouts.quiet * this.ticksOfTimeout]
    this.#growth.forget()
    return { is: "shedding", pause, pauseLeft, quietLeft, hasShed: false }
  }
}
