/**
 * Decides when a consistent near cache sends its next **round**, which asks every server to confirm that it has
 * reported all earlier writes. Such a cache answers a read from memory only after a round that was sent after the read
 * began. So one round can serve many reads, at the price of letting them wait for each other.
 *
 * A lone caller's round leaves at once, unless the last round was shared. Concurrent callers wait a little to share a
 * round, unless one of them has just written. A round gets its sequence number only when it leaves, so this timing
 * affects speed alone, and cannot make a read return an old value.
 */
import * as ReadGroups from "../core/backend/ReadGroups.ts"
import * as AsyncContext from "../core/runtime/AsyncContext.ts"
import * as EventLoop from "../core/runtime/EventLoop.ts"

export interface Sender {
  readonly send: (sequenceNumber: number) => void
  /** Whether a read waits for a round in flight. Only such a round holds the next one back. */
  readonly isAwaited: () => boolean
  /** The monotonic clock, in milliseconds. */
  readonly now: () => number
  /** False for nodes in this process, which answer without the event loop. A test's clock may not wait for that. */
  readonly usesEventLoop: boolean
}

/**
 * A read whose round is held back waits for two rounds: the one in flight, and its own. So its round is held only if
 * its timeout has room for this many.
 */
const roundsPerTimeout = 4

/** A turn of the event loop that takes more milliseconds than this has done work, so the next may bring more reads. */
const busyTurn = 0.2

/** A round gathers reads for this many turns at most. */
const maxTurns = 4

/** A round gathers for no further turn after this many milliseconds, since rounds that rare cost next to nothing. */
const maxGathering = 10

export class Rounds {
  private readonly sender: Sender
  /** The next round is `"held"` behind one in flight, `"gathering"` further reads, or `"due"` in a microtask. */
  #next: "none" | "held" | "gathering" | "due" = "none"
  /** Whether several callers share the next round, and whether they shared the last. */
  #isShared = false
  #wasShared = false
  /** The round in flight that is being timed, and how long the last such round took. */
  #timed: { readonly sentAt: number; readonly sequenceNumber: number } | undefined
  #roundTime = 0
  /** The number of rounds that were hurried, by which a gathering notices that its round has left. */
  #hurried = 0

  constructor(sender: Sender) {
    this.sender = sender
  }

  /** Sees to it that a round is sent after this call, for a read that may wait for `timeout` milliseconds. */
  request(timeout: number): void {
    if (this.#next === "due") return
    if (this.#next === "gathering") {
      this.#isShared = true
      return
    }
    const isBehind = this.#next === "held" || this.sender.isAwaited()
    this.#isShared = isBehind
    if (isBehind && this.#roundTime * roundsPerTimeout <= timeout) this.#next = "held"
    else this.#schedule()
  }

  /**
   * Sends the next round in a microtask, with the reads that it has by then, even if another is in flight. This is for
   * a caller that has just written: its request is slow already, so it should not wait for other callers.
   */
  hurry(): void {
    if (this.#next === "due") return
    // A hurried round waits for nobody, so it cannot show that there are no concurrent callers any more.
    this.#isShared = this.#next !== "none" || this.#wasShared
    this.#next = "due"
    this.#hurried++
    // A round serves many requests, so it runs outside the async context of the one that has asked for it.
    AsyncContext.outside(() => EventLoop.inMicrotask(this.#send))
  }

  confirmed(sequenceNumber: number): void {
    if (this.#timed !== undefined && this.#timed.sequenceNumber <= sequenceNumber) {
      this.#roundTime = this.sender.now() - this.#timed.sentAt
      this.#timed = undefined
    }
    this.#releaseHeld()
  }

  /** Says that a round was refused or lost, or that a read has given up on it. */
  failed(): void {
    // Reads that will go to the servers anyway gain nothing by waiting for each other.
    this.#wasShared = false
    this.#timed = undefined
    this.#releaseHeld()
  }

  #releaseHeld(): void {
    if (this.#next === "held" && !this.sender.isAwaited()) this.#schedule()
  }

  #schedule(): void {
    const gathers = (this.#isShared || this.#wasShared) && this.sender.usesEventLoop
    this.#next = gathers ? "gathering" : "due"
    AsyncContext.outside(() => (gathers ? this.#gather() : EventLoop.inMicrotask(this.#send)))
  }

  /** Sends after this turn's input, or some turns later while the process is busy. */
  #gather(): void {
    const [beganAt, hurried] = [this.sender.now(), this.#hurried]
    const awaitTurn = (turn: number, since: number): void =>
      EventLoop.afterInput(() => {
        if (this.#hurried !== hurried) return
        const now = this.sender.now()
        if (turn < maxTurns && now - since > busyTurn && now - beganAt < maxGathering) awaitTurn(turn + 1, now)
        else this.#send()
      })
    awaitTurn(1, beganAt)
  }

  readonly #send = (): void => {
    this.#next = "none"
    this.#wasShared = this.#isShared
    // Reads take their numbers from the same counter, which tells whether a read began before this round.
    const sequenceNumber = ReadGroups.tick()
    this.#timed ??= { sentAt: this.sender.now(), sequenceNumber }
    this.sender.send(sequenceNumber)
  }
}
