/**
 * Follows a client of a wrapped pool of node-postgres from each **checkout**, a `connect()` on the pool's proxy, to its
 * release. In between, the client may be lent to the **outbox**, whose queries find out what to invalidate:
 *
 * 1. `onCheckout` turns the patch of the client's `query` on, and replaces its `release`.
 * 2. The application commits a write, whose answer is held back. The pool is full, so the outbox borrows the client.
 * 3. If the application calls `release` now, that waits for the loan to end. Then pg's own `release` runs.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as WrappedClients from "../../cache/transactions/WrappedClients.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import type { ConnectionTarget } from "./Hooked.ts"
import { HookedConnection } from "./HookedConnection.ts"
import type { Lender } from "./Lender.ts"
import type { Checkout } from "./OpenTransaction.ts"
import * as Leases from "./PgLeases.ts"
import * as PoolClients from "./PgPoolClient.ts"
import type { PgSessions } from "./PgSessions.ts"
import type { PoolActivity } from "./PoolSender.ts"

export interface Client extends Leases.Client, ConnectionTarget {
  readonly connect: (...parts: Array<unknown>) => Promise<unknown> | undefined
  readonly once?: (event: "end", listener: () => void) => unknown
}

export type PoolClient = Client & PoolClients.Client

export interface Patched {
  readonly onCheckout: (checkout: Checkout) => void
  /** Whether the last checkout was through the proxy. Otherwise the statements pass untouched. */
  readonly isOn: () => boolean
}

/**
 * Makes the function that listens to a client's errors during a wait for the outbox. Without that wait, the caller
 * might have released or ended the client by then, so it has no listener of its own, and a lost connection would end
 * the process. After an error the listener stays, since pg reports a lost connection twice.
 */
export const listeningTo = (client: Client) => {
  let [waits, hasFailed] = [0, false]
  const onError = () => {
    hasFailed = true
  }
  return (wait: Promise<void>): void => {
    if (waits++ === 0 && !hasFailed) client.on("error", onError)
    void wait.then(() => --waits === 0 && !hasFailed && client.off("error", onError))
  }
}

/** Patches a client in place. Call it once for each. */
export const patch = (
  client: PoolClient,
  writer: Writer,
  lender: Lender,
  activity: PoolActivity,
  sessions: PgSessions
): Patched => {
  let discard: (() => void) | undefined
  const lease = async () => Leases.ofBorrowed(client, () => discard?.())
  const connection = new HookedConnection(writer, { lender, lease, activity, onWait: listeningTo(client) })
  const queryPatch = PoolClients.install(client, connection, (parts) => sessions.onQuery(client, parts))
  // Tells `Transactions` that this client's commits wait for the outbox already.
  WrappedClients.add(client, connection)
  let [poolsRelease, ownRelease]: [PoolClient["release"], unknown] = [client.release, undefined]
  const onCheckout = (checkout: Checkout) => {
    // The pool gives a client a new `release` each time, which throws if it is called twice. A subclass may replace
    // it with one that commits, and gives a promise of that.
    if (client.release !== ownRelease) poolsRelease = client.release
    const [release, uncount] = [poolsRelease, activity.checkouts.begin()]
    let releasedBy: "user" | "outbox" | undefined
    const releaseBy = (who: "user" | "outbox", parts: ReadonlyArray<unknown>) => {
      releasedBy = who
      uncount()
      return connection.release(() => queryPatch.end(() => Reflect.apply(release, client, parts)))
    }
    connection.hold(checkout)
    queryPatch.begin()
    ownRelease = client.release = shortLived((...parts: Array<unknown>) => {
      if (releasedBy === undefined) return releaseBy("user", parts)
      // A user's second release throws, as on an unwrapped pool, unless the connection is on loan.
      return releasedBy === "user" && !connection.isLent ? Reflect.apply(release, client, parts) : undefined
    })
    // If a borrowed connection proves to be gone, it is released with `true`, which makes pg destroy it. A full pool
    // can then open a connection for the outbox.
    discard = () => void (releasedBy === undefined && releaseBy("outbox", [true]))
  }
  return { onCheckout, isOn: queryPatch.isOn }
}
