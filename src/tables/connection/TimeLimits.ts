/**
 * The milliseconds after which the outbox gives something up, or raises an alarm. Only this package's tests change
 * them, since a slow machine would otherwise look like a broken database. A test may do so while a layer runs, so each
 * limit is read where it applies.
 *
 * `Outbox.layer` polls for the change records that triggers write for changed rows, and applies each by invalidating
 * its cache entries. A writer may wait for that. A rule maps one table's rows to entries.
 */
export const timeLimits = {
  /** How long a query may wait for its connection and its answer. `QueryQueue.ts` says which time counts. */
  query: 5000,
  /** The server's timeout for a query. It is below `query`, so that no backend waits for a client that has gone. */
  statement: 4500,
  /** The server's timeout between two statements of a query's transaction. */
  idleTransaction: 5000,
  /**
   * How long the start of a layer waits for the cache and a backlog, and how long its stop waits to give up ownership:
   * the sole right of its cache to a table's records.
   */
  startup: 1000,
  /** How long a writer waits while invalidation makes no progress. */
  progress: 5000,
  /** How long a query may be pending while none is answered, before the layer's queries count as stalled. */
  stall: 500,
  /** How long a server of the cache may send nothing while a writer waits, before it counts as unresponsive. */
  cache: 500,
  /** How long a writer waits for a change record that its own process is applying, before it applies the record too. */
  localLease: 500,
  /** How long a poll may take and still lease the records that it has found. */
  leasingPoll: 50,
  /** How long a new record waits for a replica's answer. Readers of the primary need the invalidation at once. */
  replica: 100,
  /** The longest lag of a healthy rule. */
  lag: 5000,
  /** How long a rule stays healthy without a check of its triggers, beyond the `pollInterval`. */
  check: 30_000,
  /** How long the ownership of a table outlives its layer's last check, beyond the `pollInterval`. */
  ownership: 15_000,
  /** How long an audit waits for the catalog. */
  audit: 15_000
}
