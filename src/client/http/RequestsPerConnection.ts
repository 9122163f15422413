/**
 * How many requests a connection to the node may carry, as observed so far: some servers close a connection after a
 * certain number of requests, with or without announcing it. Requests beyond the limit would be lost or sent twice.
 */
export class RequestLimit {
  /** Infinite until a connection was closed by the node while requests were in flight on it. */
  requests = Infinity
  /** Whether the node announces the last reply. If it does, a reply that is not the last lifts the limit. */
  private announced = false

  /**
   * Sets the limit after the node has closed a connection that had `replies` replies. `announced` is true if the last
   * reply said that the connection would close.
   */
  closedAfter(replies: number, announced: boolean): void {
    // Without any reply, it was not a limit that closed the connection.
    if (replies === 0) return
    this.requests = replies
    this.announced = announced
  }

  /**
   * Called when a connection has had as many replies as the limit allows, and the last reply does not close it. A node
   * that announces its last reply would have done so now, so then the limit is lifted, and the result is true.
   */
  liftIfAnnounced(): boolean {
    if (this.announced) this.lift()
    return this.announced
  }

  lift(): void {
    this.requests = Infinity
  }
}
