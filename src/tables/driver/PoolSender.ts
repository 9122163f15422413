/**
 * Follows the queries that are sent through a wrapped pool itself, each of which may get another connection. It records
 * them for the loads that compute cached values, and holds back a write's answer until the cache is invalidated.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import type { InFlight } from "../connection/InFlight.ts"
import { areReadOnly, ConnectionWrites, stepsOf } from "./ConnectionWrites.ts"
import * as Observed from "./Observed.ts"
import { type CompletionHook, directSender, type Sender } from "./Sender.ts"
import type { Standstill } from "./Standstill.ts"
import type { BlockedCallers } from "./TransactionWrites.ts"

export interface PoolActivity {
  readonly checkouts: InFlight
  readonly transactions: InFlight
  /** Whether a caller is queued for a connection. */
  readonly hasQueue: () => boolean
  /** Notices a transaction that holds a connection while it awaits a load, which in turn waits for a connection. */
  readonly deadlockDetector: Standstill
}

/**
 * Who may be blocked while a write through the pool waits. The write keeps no connection, but its caller may hold one,
 * as in a transaction. No driver tells who owns a checkout or a transaction, so each from before the write counts.
 */
export const blockedCallersOf = ({ hasQueue, checkouts, transactions }: PoolActivity): BlockedCallers => {
  const mayHold = checkouts.watchEarlier()
  return { hasQueue: () => mayHold() && hasQueue(), hasTransaction: transactions.watchEarlier() }
}

/** `hasWaited` says that the wrapper of the query's connection has waited for the invalidation already. */
export const ofPool = (writer: Writer, activity: PoolActivity, hasWaited?: () => boolean): Sender =>
  directSender((statement) => {
    const steps = stepsOf(statement)
    let hook: CompletionHook | undefined
    if (!areReadOnly(writer, steps)) {
      const [blockedCallers, writes] = [blockedCallersOf(activity), new ConnectionWrites(writer)]
      const committed = writes.commitsOf(steps)
      if (committed !== undefined || writes.open !== undefined)
        hook = (hasFailed) => (hasWaited?.() ? undefined : committed?.applied(hasFailed, blockedCallers))
    }
    return Observed.onSent(writer, { transaction: undefined }, statement, steps, hook)
  })
