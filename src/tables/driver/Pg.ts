/**
 * Wraps a `Pool` or a `Client` of node-postgres in a proxy. The proxy records the statements of loads (computations of
 * cached values), and holds back a commit's result until the **outbox**, which reads the changes that triggers have
 * recorded, has invalidated the cache. A `HookedConnection` does both for one connection.
 *
 * `Outbox.layer` or `PgCache.layer` ("a layer") gets connections for its own queries from the driver's **lender**. If
 * writers hold all connections while their commits wait for those queries, none is left. So the lender then borrows a
 * waiting writer's connection, whose own statements queue during that **loan**. `usage.isWrapped` is true once the
 * application has asked for the proxy, and so uses the driver too.
 */

import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as WrappedClients from "../../cache/transactions/WrappedClients.ts"
import { InFlight } from "../connection/InFlight.ts"
import * as Facade from "./Facade.ts"
import { addressOf, type Hooked, type Usage } from "./Hooked.ts"
import { HookedConnection } from "./HookedConnection.ts"
import { type Lease, Lender } from "./Lender.ts"
import type { PoolClient } from "./PgCheckouts.ts"
import * as Checkouts from "./PgCheckouts.ts"
import * as Connect from "./PgConnect.ts"
import { backendPidsOf } from "./PgInternals.ts"
import * as Leases from "./PgLeases.ts"
import * as Query from "./PgQuery.ts"
import { PgSessions } from "./PgSessions.ts"
import { ofPool, type PoolActivity } from "./PoolSender.ts"
import { whenFree } from "./Sender.ts"
import { Standstill } from "./Standstill.ts"

export interface Pool extends Connect.Pool, Pick<Leases.Client, "on" | "off"> {
  readonly once?: (event: "acquire", listener: (client: PoolClient) => void) => unknown
  readonly prependListener?: {
    (event: "connect" | "acquire" | "remove", listener: (client: PoolClient) => void): unknown
    (event: "release", listener: (error: unknown, client: PoolClient) => void): unknown
  }
  readonly options?: { readonly max?: number; readonly stream?: unknown }
  readonly totalCount: number
  readonly idleCount: number
  readonly waitingCount: number
}

const ignore = () => {}

const hookMarker = Symbol.for("effect-ghostdb/hook")

/** Whether a listener of a pool's event `connect` is this file's, and not the application's. */
export const isListenerOfHook = (listener: object): boolean => hookMarker in listener

const ignoreErrors = (emitter: Pick<Leases.Client, "on" | "off">): void => {
  emitter.off("error", ignore)
  emitter.on("error", ignore)
}

/** Wraps a single client. The application holds its connection for ever, so a layer can only borrow it. */
export const ofClient = (client: Checkouts.Client, usage: Usage): Hooked => {
  const lender = new Lender()
  const writer: Writer = { driver: client, address: () => addressOf(client) }
  const lending = { lender, lease: async () => Leases.ofBorrowed(client), onWait: Checkouts.listeningTo(client) }
  const connection = new HookedConnection(writer, lending).hold()
  lender.offer(connection)
  client.once?.("end", () => connection.onClosed())
  const toProxy = (value: unknown) => (value === client ? proxy : value)
  const proxy: object = Facade.make(client, {
    query: Query.hook(client, connection, "client", () => client),
    connect: (callback?: unknown) =>
      Query.isCallback(callback)
        ? client.connect((...parts: Array<unknown>) => callback(...parts.map(toProxy)))
        : client.connect()?.then(toProxy),
    // `end` must not overtake the statements that are queued during a loan.
    end: (...parts: Array<unknown>) => whenFree(connection, () => Object(client).end(...parts))
  })
  // Tells `Transactions` that this client's commits wait for the outbox already.
  WrappedClients.add(proxy, connection)
  // The errors of a shared client are the application's, which may rely on them to end the process.
  void usage.wrapped.then(() => client.off("error", ignore))
  return { proxy, lender, writer, connections: "one", onLayer: () => void (usage.isWrapped || ignoreErrors(client)) }
}

/** A pool's identity and address, by which a write finds the outboxes that it must wait for. */
const writerOf = (pool: Pool): Writer => {
  // Only a client knows which server the connection string and the environment name. A `stream` may lead anywhere.
  let address: string | undefined
  if (pool.options?.stream === undefined) {
    pool.once?.("acquire", (client) => {
      address = addressOf(client)
    })
  }
  return { driver: pool, address: () => address, backendPids: () => backendPidsOf(pool) }
}

/** What a layer needs to share a pool with the application: a lender, and an account of the application's callers. */
const sharingOf = (pool: Pool, usage: Usage): { readonly lender: Lender; readonly activity: PoolActivity } => {
  let queuedByLayers = 0
  const hasQueue = () => pool.waitingCount - queuedByLayers > pool.idleCount
  const isFull = () => pool.waitingCount >= pool.idleCount && pool.totalCount >= (pool.options?.max ?? 0)
  const lease = () =>
    new Promise<Lease>((resolve, reject) => {
      queuedByLayers++
      Connect.withClient(pool, (error, client) => {
        queuedByLayers--
        if (client === undefined) reject(error)
        else resolve(Leases.ofOwn(client, usage.isWrapped, pool.options?.max ?? 1))
      })
    })
  // Detects that a transaction holds a connection while it waits for a load, which in turn waits for a connection.
  const deadlockDetector = new Standstill(isFull)
  // The proxy does not see a `pool.query` end. If callers are queued, its connection is acquired again, which shows it.
  pool.prependListener?.("acquire", deadlockDetector.onProgress)
  const activity = { checkouts: new InFlight(), transactions: new InFlight(), hasQueue, deadlockDetector }
  return { lender: new Lender({ isFull, lease }), activity }
}

/** Wraps a pool. The proxy replaces `connect` and `query`, and the pool's clients are patched in place. */
export const ofPgPool = (pool: Pool, usage: Usage): Hooked => {
  const writer = writerOf(pool)
  const { activity, lender } = sharingOf(pool, usage)
  /** Tracks each connection's session changes, such as a `SET` or a transaction left open, which stop caching. */
  const sessions = new PgSessions(writer)
  const patched = new WeakMap<PoolClient, Checkouts.Patched>()
  const patch = (client: PoolClient) => Checkouts.patch(client, writer, lender, activity, sessions)
  const patchOnce = (client: PoolClient) => patched.getOrInsertComputed(client, patch)
  /** The client that was checked out last. The pool's `query` needs any client, for its type parsers. */
  let lastClient: PoolClient | undefined

  // The patch precedes the application's listeners, so that it is the `query` which they save and later restore.
  const onConnect = (client: PoolClient) => void (usage.isWrapped && patchOnce(client))
  pool.prependListener?.("connect", Object.assign(onConnect, { [hookMarker]: true }))
  pool.prependListener?.("acquire", (client) => {
    if (!usage.isWrapped) return
    patchOnce(client)
    sessions.onAcquire(client)
    lastClient = client
  })
  pool.prependListener?.("release", (error, client) => void (error || sessions.onRelease(client)))
  pool.prependListener?.("remove", (client) => sessions.onRemove(client))

  const connect = Connect.wrap(pool, patchOnce)
  const wrapQuery: Connect.WrapQuery = (target, hasWaited) =>
    Query.hook(target, ofPool(writer, activity, hasWaited), "pool", () => lastClient)
  const query = wrapQuery(pool)
  // An assignment to the proxy's `connect`, as by an application that sets a tenant there, changes this object.
  const members: Facade.Members = {
    connect,
    query: (...parts: Array<unknown>) =>
      members.connect === connect ? query(...parts) : Connect.queryByOwnConnect(pool, proxy, patched, wrapQuery, parts)
  }
  const proxy: Pool = Facade.make(pool, members)
  return {
    proxy,
    lender,
    writer,
    connections: "known",
    // A warning names these statements, whose writes can be lost if a layer shares the application's pool.
    atRisk: "a transaction that is sent by pool.query",
    // The layer's polls keep connections open that the pool would have closed, so their errors are its business too.
    onLayer: () => ignoreErrors(pool)
  }
}
