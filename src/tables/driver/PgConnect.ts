/**
 * The ways to check a client out of a wrapped pool of node-postgres. The cache must hear of each checkout through the
 * pool's proxy, to hold back the client's commits until the **outbox** has invalidated what they have changed.
 */
import * as Callers from "../observe/Callers.ts"
import * as Waits from "../observe/Waits.ts"
import * as Facade from "./Facade.ts"
import { flagCheckout } from "./OpenTransaction.ts"
import type { Patched, PoolClient } from "./PgCheckouts.ts"
import * as Query from "./PgQuery.ts"

type ConnectCallback = (error: unknown, client: PoolClient | undefined, done: unknown) => void

export interface Pool extends Query.Queryable {
  readonly connect: {
    (): Promise<PoolClient>
    (callback: ConnectCallback): Promise<PoolClient | undefined> | undefined
  }
}

const ignore = () => {}

/**
 * Checks a client out by a callback, which can listen to its errors from the very moment at which the pool stops to.
 * The `connect` of a subclass may ignore the callback, and give a promise instead.
 */
export const withClient = (pool: Pool, use: ConnectCallback): undefined => {
  let isCalled = false
  const once: ConnectCallback = (...parts) => {
    if (isCalled) return
    isCalled = true
    use(...parts)
  }
  void pool.connect(once)?.then(
    (client) => client && queueMicrotask(() => once(undefined, client, client.release)),
    (error: unknown) => queueMicrotask(() => once(error, undefined, ignore))
  )
}

export const wrap = (pool: Pool, patchedOf: (client: PoolClient) => Patched) => (callback?: Query.Callback) => {
  // The caller's async context gets a flag, by which the cache knows the code that runs in this connection's
  // transaction. A value that it is computing would not be cached after an unexplained wait, so this wait is declared.
  const [checkout, endWait] = [flagCheckout(), Waits.startDriverWait(Callers.recordings())]
  const handOut = (client: PoolClient): PoolClient => {
    endWait()
    patchedOf(client).onCheckout(checkout)
    return client
  }
  const fail = (error: unknown): never => {
    endWait()
    checkout.flag?.end()
    throw error
  }
  if (!Query.isCallback(callback)) return pool.connect().then(handOut, fail)
  const bound = Query.bound(callback)
  return withClient(pool, (error, client, done) => {
    endWait()
    if (client === undefined) checkout.flag?.end()
    bound(error, client, client ? handOut(client).release : done)
  })
}

/**
 * Wraps a client for the pool's `query`, which fails at the client's first `error` event, even during the wait of a
 * committed write for the outbox. So the pool's listener is replaced by one that ignores errors. A statement that is
 * still running needs no listener, since pg also gives the error to its callback.
 */
const forQuery = (client: PoolClient): PoolClient =>
  Facade.make(client, { once: () => client.on("error", ignore), removeListener: () => client.off("error", ignore) })

/** Wraps a pool's `query`, so that a write waits for the outbox, unless it `hasWaited` already. */
export type WrapQuery = (target: Query.Queryable, hasWaited?: () => boolean) => (...parts: Array<unknown>) => unknown

/**
 * Runs the pool's `query` with a `connect` that the application has put on the proxy, as to set a tenant. That may give
 * any client, so a write waits for the outbox here, unless its client has a patch that has done so.
 */
export const queryByOwnConnect = (
  pool: Pool,
  proxy: Pool,
  patched: WeakMap<PoolClient, Patched>,
  wrapQuery: WrapQuery,
  parts: ReadonlyArray<unknown>
): unknown => {
  let hasWaited = false
  const connect = (use: ConnectCallback) =>
    withClient(proxy, (error, client, done) => {
      hasWaited = client !== undefined && patched.get(client)?.isOn() === true
      use(error, client && forQuery(client), done)
    })
  const query = pool.query.bind(Object.create(proxy, { connect: { value: connect } }))
  return wrapQuery({ query }, () => hasWaited)(...parts)
}
