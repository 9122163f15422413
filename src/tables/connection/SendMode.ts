/**
 * What the cache's own queries have found out about a pool, which decides how the next one is sent. The cheapest way is
 * a prepared statement in autocommit mode, and the safest a transaction with its own isolation level and timeout.
 */
import { type Connection, hasCode } from "./Pool.ts"

export class SendMode {
  /**
   * True once the user's sessions prove to have another level than `READ COMMITTED`, if the driver takes several
   * statements in one text. An autocommit query then sets that level in the same round trip, for itself only.
   */
  setsLevel = false
  isRepeatableRead = false
  /** True once they prove to be serializable, on any other driver. */
  #needsTransaction = false
  /**
   * True from when a query gets no answer until one that has asked for autocommit gets one. Without a transaction's
   * timeout on the server, backends would pile up while the table of change records is locked.
   */
  #hasTimedOut = false
  /** Whether the last frequent query has found no pooler between the driver and the server. */
  #isDirect = false
  /** True once a prepared statement has been lost, as by the application's `DISCARD ALL`. */
  #losesStatements = false

  allowsAutocommit(): boolean {
    return !this.#needsTransaction && !this.#hasTimedOut
  }

  prepares(): boolean {
    return this.#isDirect && !this.#losesStatements && !this.setsLevel && this.allowsAutocommit()
  }

  /**
   * Learns from the first row of an autocommit query, which has its isolation level, and if it is frequent, its
   * backend's id. It gives false if the query was serializable, and so has done nothing and must be sent again.
   */
  accepts(row: Readonly<Record<string, unknown>>, isFrequent: boolean, connection: Connection | undefined): boolean {
    this.isRepeatableRead = row.level === "repeatable read"
    if (isFrequent) this.#isDirect = row.process === String(connection?.prepared?.processId)
    this.setsLevel ||= row.level !== "read committed" && connection?.supportsMultiStatement === true
    if (row.level !== "serializable") return true
    this.#needsTransaction = !this.setsLevel
    return false
  }

  onPreparedFailure(failure: unknown): void {
    // The codes say that a prepared statement is missing, or exists already.
    this.#losesStatements ||= hasCode(failure, /^(?:26000|42P05)$/)
  }

  onEnd(isAnswered: boolean, wantedAutocommit: boolean): void {
    if (!isAnswered) this.#hasTimedOut = true
    else if (wantedAutocommit) this.#hasTimedOut = false
  }
}
