/**
 * Wraps a client of postgres.js in a proxy, the **hook**. It records the statements of loads (computations of cached
 * values), and holds back a commit's result until the **outbox** has invalidated the cache, which it does by querying
 * the changes that triggers have recorded. The `lender` gives connections to those queries, and borrows that of a
 * waiting writer if the pool is full.
 *
 * Each statement goes through a `Sender`, which does the recording and the holding back for the pool, a reserved
 * connection or a transaction. Version 3 hides whether its pool is full, so `Traffic` counts the queries and checkouts
 * that occupy it.
 */

import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as Callers from "../observe/Callers.ts"
import * as Waits from "../observe/Waits.ts"
import * as ParameterTypes from "../text/ParameterTypes.ts"
import { inCallback } from "./CallbackTransaction.ts"
import { addressOf, type ConnectionTarget, type Hooked, type Usage } from "./Hooked.ts"
import { HookedConnection } from "./HookedConnection.ts"
import { Lender, outsideTransactionOnly } from "./Lender.ts"
import { type Checkout, flagCheckout, type OpenTransaction } from "./OpenTransaction.ts"
import { ofPool } from "./PoolSender.ts"
import * as Internals from "./PostgresJsInternals.ts"
import * as Leases from "./PostgresJsLeases.ts"
import { cancellable, hook, type Sql } from "./PostgresJsProxy.ts"
import { Traffic } from "./PostgresJsTraffic.ts"
import { withHookedBody } from "./PostgresJsTransaction.ts"
import type { Sender } from "./Sender.ts"

interface Reserved extends Sql {
  readonly release: () => void
}

export interface Client extends Sql {
  readonly begin: (...parts: Array<unknown>) => Promise<unknown>
  readonly reserve: (...parts: Array<unknown>) => Promise<Reserved>
  readonly notify: (...parts: Array<unknown>) => Promise<unknown>
  readonly largeObject: (...parts: Array<unknown>) => Promise<unknown>
  readonly options: Leases.Client["options"] &
    Internals.Options &
    ConnectionTarget & { readonly max: number; readonly socket?: unknown }
}

const lenderOf = (client: Client, usage: Usage, traffic: Traffic, singleConnection: HookedConnection | undefined) => {
  /** Whether a query of the outbox would become part of the application's transaction, or abort its `COPY`. */
  const isPaused = () => singleConnection?.isInTransaction === true || traffic.hasCopyAtRisk
  const sharing: Leases.Sharing = {
    isPaused,
    onQuery: (query) => traffic.countOfOutbox(Object(query)),
    // Only version 4 closes a connection that does not answer a cancellation. The application's must stay open.
    mayCancel: () => "batch" in client && !usage.isWrapped
  }
  return new Lender({
    isFull: () => traffic.isFull,
    lease: async () => {
      // A query cannot be withdrawn from the pool's queue. So an empty query waits there in place of the outbox's,
      // which leaves the outbox free to borrow a waiting writer's connection meanwhile.
      if (traffic.isFull && !isPaused()) await client.unsafe("select")
      return Leases.ofPool(client, sharing)
    }
  })
}

export const ofPostgresJs = (client: Client, usage: Usage): Hooked => {
  const { options } = client
  // By this, a write finds the outboxes that it must wait for. A `socket` may lead anywhere.
  const writer: Writer = {
    driver: client,
    address: () => (options.socket === undefined ? addressOf(options) : undefined)
  }
  const traffic = new Traffic(options.max)
  // A pool of one connection allows a plain `BEGIN`.
  const singleConnection = options.max === 1 ? new HookedConnection(writer) : undefined
  const lender = lenderOf(client, usage, traffic, singleConnection)
  const beginCheckout = () => {
    const endCheckout = traffic.checkouts.begin()
    // The pool may be full now, so the outbox's waiting queries are given any connection that writers have offered.
    lender.serve()
    return endCheckout
  }

  // The driver begins and ends this transaction past the hook. It counts as a checkout until its promise ends.
  const begin = (...parts: Array<unknown>) => {
    let original: object = {}
    const callDriver = (sender: Sender, open: OpenTransaction) => {
      const transaction = client.begin(...withHookedBody(parts, sender, open, (body) => open.during(body)))
      original = transaction
      return transaction.finally(beginCheckout()).finally(traffic.transactions.begin())
    }
    const ended = inCallback(writer, traffic.deadlockDetector, callDriver, traffic)
    return cancellable(ended, original)
  }

  // postgres.js 3 ends the process if a reserved connection that has closed is queried or released, so `guard` and
  // `isClosed` watch for that. The test leaves out version 4, which has `batch`, and Bun's client, without `transform`.
  const watchReservation = "transform" in options && !("batch" in client) ? Internals.reservations(options) : undefined
  const hookReserved = (sql: Reserved, endCheckout: () => void, checkout: Checkout) => {
    const { guard = <A>(query: A) => query, isClosed } = watchReservation?.() ?? {}
    const lease = async () =>
      outsideTransactionOnly(Leases.ofReserved(client, { unsafe: (...parts) => guard(sql.unsafe(...parts)) }))
    const connection = new HookedConnection(writer, { lender, lease, activity: traffic }).hold(checkout)
    const release = () =>
      connection.release(() => {
        endCheckout()
        // A connection that has closed is back in the pool already.
        if (isClosed?.() !== true) sql.release()
      })
    const members = { release, [Symbol.dispose]: release, [Symbol.asyncDispose]: release }
    return hook(sql, { sender: connection }, members, guard)
  }
  const reserve = (...parts: Array<unknown>) => {
    const original = client.reserve(...parts)
    const endCheckout = beginCheckout()
    // The caller's async context is flagged, so that the cache can tell which code may be in this connection's
    // transaction. Its loads are marked as waiting for the driver, since an unexplained wait keeps a load uncached.
    const [checkout, endWait] = [flagCheckout(), Waits.startDriverWait(Callers.recordings())]
    const reserved = original.then(
      (sql) => {
        endWait()
        return hookReserved(sql, endCheckout, checkout)
      },
      (error: unknown) => {
        endWait()
        endCheckout()
        checkout.flag?.end()
        throw error
      }
    )
    return cancellable(reserved, original)
  }
  /** Counts the calls of a member that makes its queries inside the driver, where the hook would not see them queue. */
  const counted =
    (name: "notify" | "largeObject") =>
    async (...parts: Array<unknown>) => {
      const sent = client[name](...parts)
      traffic.count(sent)
      return sent
    }
  const members = { begin, reserve, notify: counted("notify"), largeObject: counted("largeObject") }
  return {
    proxy: hook(client, { sender: singleConnection ?? ofPool(writer, traffic), traffic }, members),
    lender,
    writer,
    connections: singleConnection === undefined ? "unknown" : "one",
    typeOf: ParameterTypes.ofPostgresJs,
    // A warning names these statements, whose writes can be lost if the outbox shares this client.
    atRisk: "a COPY, or of a transaction that sql.file begins"
  }
}
