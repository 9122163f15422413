/**
 * Warnings about a program's use of transactions. Each names its remedy, and is logged once for a client. A transaction
 * is **tracked** if it runs through `Transactions.track`, by which the cache learns of its commit or rollback.
 */
import * as Effect from "effect/Effect"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import { shown } from "../../core/model/shown.ts"

const logged = ClientContext.slot(() => new Set<string>())

/** The most distinct warnings of a client. They name stores, and a program may have a store for each of its users. */
const maxMessages = 100

const once = ({ context }: Backend, message: string): Effect.Effect<void> =>
  Effect.suspend(() => {
    const messages = logged(context)
    if (messages.has(message) || messages.size === maxMessages) return Effect.void
    messages.add(message)
    return Effect.logWarning(message)
  })

export const untracked = (backend: Backend): Effect.Effect<void> =>
  once(
    backend,
    "GhostDB transactions: a store is used in a transaction that is not tracked, where no loaded value is cached, and " +
      "each invalidation is sent twice. Add .pipe(Transactions.track(SqlClient.SqlClient)) " +
      "to the layer of your SQL client. If it is there, withTransaction was copied before it, as by a query " +
      "builder: build that on the tracked layer"
  )

export const untrackedWithPuts = (backend: Backend, store: string): Effect.Effect<void> =>
  once(
    backend,
    `GhostDB transactions: the store ${shown(store)} is invalidated in a transaction that is not tracked, so a value ` +
      "that is put before the commit stays. If its values are rows, give it transactional: true, or fill it by " +
      "getOrElse. If they live only in the cache, give it transactional: false"
  )

export const onlyInTransactions = (backend: Backend, store: string): Effect.Effect<void> =>
  once(
    backend,
    `GhostDB transactions: nearly all reads of the store ${shown(store)} are in transactions, where nothing is cached. ` +
      "If each request runs in a transaction, read the store outside it, and begin the transaction inside the load"
  )
