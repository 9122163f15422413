/**
 * Estimates how fast a node answers on a connection, to limit the depth of the pipeline.
 *
 * **Invariant: while the pipeline has room and replies come in time, only the growth of their latency counts as the
 * node's time.** The rest of the gap between two such replies is a pause between their requests.
 *
 * For example, a node is 300 ms away and gets a request every 100 ms. Its replies are 100 ms apart too, which sets no
 * limit. If they come 20 ms apart while a request is written every 2 ms, the node takes at least 18 ms for each. Once
 * the pipeline is full or they are late, the whole 20 ms count, and about 30 requests may be in flight.
 */

/** A reply is late after this share of `attemptTimeout`. */
const lateShare = 1 / 2

/**
 * The requests in flight are those that the node answers in this share of `attemptTimeout`. It exceeds `lateShare` so
 * that a full pipeline whose replies come in time widens by at least a quarter with each round trip.
 */
const windowShare = 5 / 8

/** Roughly how many replies the moving average spans. A node may write several replies at once. */
const measuredReplies = 16

/** A reply is expected within this many times the node's average time. */
const margin = 1.5

/**
 * Estimates the time that a node takes for each request of a connection, which limits the requests in flight. With few
 * requests in flight there are few measurements, so the estimate also falls without them: by up to half at each quick
 * round trip, and by half for each `attemptTimeout` that the connection is idle. Times are milliseconds, not counting
 * the pauses of this process.
 */
export class ReplyRate {
  /** The node's average time for a request. It is 0 or less if no limit is known, so that jitter cancels out. */
  private interval = 0
  /** When the measurement of the next replies began. */
  private since = 0
  /** When the request of the last measurement was written. */
  private writtenAt = 0
  /**
   * Whether the measurement that began at `since` is only an upper bound, because it includes more than the node's
   * work, such as a round trip.
   */
  private isBound = true

  constructor(private readonly attemptTimeout: number) {}

  /** The maximum number of requests in flight. With many more, the node would answer every request too late. */
  get window(): number {
    return this.interval <= 0 ? Infinity : Math.max(Math.floor((this.attemptTimeout * windowShare) / this.interval), 1)
  }

  /** How long each request in flight delays those behind it, at worst. */
  get delay(): number {
    return Math.max(this.interval, 0) * margin
  }

  /** Records that requests are written while none is in flight. Their first reply includes the network's round trip. */
  resume(now: number): void {
    this.interval /= 2 ** ((now - this.since) / this.attemptTimeout)
    this.since = now
    this.isBound = true
  }

  /** Records that the socket has taken bytes. The time until `now` was spent by the network, not by the node. */
  uploaded(now: number): void {
    this.since = now
  }

  /** This process was blocked, so the next replies may have waited to be read. */
  blocked(): void {
    this.isBound = true
  }

  /**
   * Updates the estimate. `replies` is the number of replies read, which is 0 for a large part of a reply. `writtenAt`
   * is when the oldest of their requests was written, and `inFlight` counts the requests in flight before the read.
   */
  measure(replies: number, now: number, writtenAt: number, inFlight: number): void {
    const millis = now - this.since
    const isLate = now - writtenAt > this.attemptTimeout * lateShare
    const busy = isLate || inFlight >= this.window ? millis : millis - (writtenAt - this.writtenAt)
    if (!this.isBound) this.interval += (busy - replies * this.interval) / (replies + measuredReplies)
    else if (millis < replies * this.interval) this.interval = Math.max(millis / replies, this.interval / 2)
    this.since = now
    this.writtenAt = writtenAt
    this.isBound = false
  }
}
