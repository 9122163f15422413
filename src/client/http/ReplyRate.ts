/** Estimates how fast a node answers on a connection, to limit the depth of the pipeline. */

/** Roughly how many replies the moving average spans. A node may write several replies at once. */
const measuredReplies = 16

/** A reply is expected within this many times the node's average time. */
const margin = 1.5

/**
 * With few requests in flight there are few measurements, so the estimate also falls without them: by up to half at
 * each quick round trip, and by half for each `attemptTimeout` that the connection is idle. Times are milliseconds, not
 * counting the pauses of this process.
 */
export class ReplyRate {
  private readonly attemptTimeout: number
  /** The average time between replies; 0 if it is not known. */
  private interval = 0
  /** When the measurement of the next replies began. */
  private since = 0
  /**
   * Whether the measurement that began at `since` is only an upper bound, because it includes more than the node's
   * work, such as a round trip.
   */
  private isUpperBound = true

  constructor(attemptTimeout: number) {
    this.attemptTimeout = attemptTimeout
  }

  /**
   * The maximum number of requests in flight: as many as the node answers in half of `attemptTimeout`. With more in
   * flight, it would answer every request too late.
   */
  get window(): number {
    return this.interval === 0 ? Infinity : Math.max(Math.floor(this.attemptTimeout / 2 / this.interval), 1)
  }

  /** How long each request in flight delays those behind it, at worst. */
  get delay(): number {
    return this.interval * margin
  }

  /** Records that requests are written while none is in flight. Their first reply includes the network's round trip. */
  resume(now: number): void {
    this.interval /= 2 ** ((now - this.since) / this.attemptTimeout)
    this.since = now
    this.isUpperBound = true
  }

  /** Records that the socket has taken bytes. The time until `now` was spent by the network, not by the node. */
  uploaded(now: number): void {
    this.since = now
  }

  /** This process was blocked, so the next replies may have waited to be read. */
  blocked(): void {
    this.isUpperBound = true
  }

  /** `replies` is the number of replies read, which is 0 for a large part of a reply. */
  measure(replies: number, now: number): void {
    const millis = now - this.since
    if (!this.isUpperBound) this.interval += (millis - replies * this.interval) / (replies + measuredReplies)
    else if (millis < replies * this.interval) this.interval = Math.max(millis / replies, this.interval / 2)
    this.since = now
    this.isUpperBound = false
  }
}
