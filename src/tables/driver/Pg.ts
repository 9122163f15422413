/**
 * Wraps a `Pool` or a `Client` of node-postgres in a proxy, the **hook**. It records the statements of loads
 * (computations of cached values), and holds back a commit's result until the **outbox**, which reads the changes that
 * triggers have recorded, has invalidated the cache. A `HookedConnection` does both for one connection.
 *
 * `Outbox.layer` or `PgCache.layer` ("a layer") gets connections for its own queries from the driver's **lender**. If
 * writers hold all connections while their commits wait for those queries, none is left. So the lender then borrows a
 * waiting writer's connection, whose own statements queue during that **loan**. `usage.isWrapped` is true once the
 * application has asked for the proxy, and so uses the driver too. `onLayer` is called when a layer starts on it.
 *
 * A `Writer` is the driver's identity and address, by which a write finds the outboxes that it must wait for.
 * `Facade.make` gives a proxy with some members replaced.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as WrappedClients from "../../cache/transactions/WrappedClients.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import { InFlight } from "../connection/InFlight.ts"
import * as Callers from "../observe/Callers.ts"
import * as Waits from "../observe/Waits.ts"
import * as Facade from "./Facade.ts"
import { addressOf, type ConnectionTarget, type Hooked, type Usage } from "./Hooked.ts"
import { HookedConnection, ofPool, type PoolActivity } from "./HookedConnection.ts"
import { Lender } from "./Lender.ts"
import { type Checkout, flagCheckout } from "./OpenTransaction.ts"
import { backendPidsOf } from "./PgInternals.ts"
import * as Leases from "./PgLeases.ts"
import * as PoolClients from "./PgPoolClient.ts"
import * as Query from "./PgQuery.ts"
import { PgSessions } from "./PgSessions.ts"
import { whenFree } from "./Sender.ts"
import { Standstill } from "./Standstill.ts"

export interface Client extends Leases.Client, ConnectionTarget {
  readonly connect: (...parts: Array<unknown>) => Promise<unknown> | undefined
  readonly once?: (event: "end", listener: () => void) => unknown
}

type PoolClient = Client & PoolClients.Client

type ConnectCallback = (error: unknown, client: PoolClient | undefined, done: unknown) => void

export interface Pool extends Query.Queryable, Pick<Leases.Client, "on" | "off"> {
  readonly connect: {
    (): Promise<PoolClient>
    (callback: ConnectCallback): Promise<PoolClient | undefined> | undefined
  }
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

/** Whether a listener of a pool's event `connect` is the hook's, and not the application's. */
export const isListenerOfHook = (listener: object): boolean => hookMarker in listener

const ignoreErrors = (emitter: Pick<Leases.Client, "on" | "off">): void => {
  emitter.off("error", ignore)
  emitter.on("error", ignore)
}

/**
 * Checks a client out by a callback, which can listen to its errors from the very moment at which the pool stops to.
 * The `connect` of a subclass may ignore the callback, and give a promise instead.
 */
const withClient = (pool: Pool, use: ConnectCallback): undefined => {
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

/**
 * Makes the function that listens to a client's errors during a wait for the outbox. Without the hook, the caller might
 * have released or ended the client by then, so it has no listener of its own, and a lost connection would end the
 * process. After an error the listener stays, since pg reports a lost connection twice.
 */
const listeningTo = (client: Client) => {
  let [waits, hasFailed] = [0, false]
  const onError = () => {
    hasFailed = true
  }
  return (wait: Promise<void>): void => {
    if (waits++ === 0 && !hasFailed) client.on("error", onError)
    void wait.then(() => --waits === 0 && !hasFailed && client.off("error", onError))
  }
}

/**
 * Wraps a client for the pool's `query`, which fails at the client's first `error` event, even during the wait of a
 * committed write for the outbox. So the pool's listener is replaced by one that ignores errors. A statement that is
 * still running needs no listener, since pg also gives the error to its callback.
 */
const forQuery = (client: PoolClient): PoolClient =>
  Facade.make(client, { once: () => client.on("error", ignore), removeListener: () => client.off("error", ignore) })

/** Hooks a single client. The application holds its connection for ever, so a layer can only borrow it. */
export const ofClient = (client: Client, usage: Usage): Hooked => {
  const lender = new Lender()
  const writer: Writer = { driver: client, address: () => addressOf(client) }
  const checkout = { lender, lease: async () => Leases.ofBorrowed(client), onWait: listeningTo(client) }
  const connection = new HookedConnection(writer, checkout).hold()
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
  // Tells `Transactions` that this client's commits wait for the outbox already, so that it need not wait again.
  WrappedClients.add(proxy, connection)
  // The errors of a shared client are the application's, which may rely on them to end the process.
  void usage.wrapped.then(() => client.off("error", ignore))
  return { proxy, lender, writer, connections: "one", onLayer: () => void (usage.isWrapped || ignoreErrors(client)) }
}

/** Hooks a pool, and each client that is checked out through its proxy. */
export const ofPgPool = (pool: Pool, usage: Usage): Hooked => {
  // Only a client knows which server the connection string and the environment name. A `stream` may lead anywhere.
  let address: string | undefined
  if (pool.options?.stream === undefined) {
    pool.once?.("acquire", (client) => {
      address = addressOf(client)
    })
  }
  const writer: Writer = { driver: pool, address: () => address, backendPids: () => backendPidsOf(pool) }

  /** How many of the pool's queued callers are queries of a layer that shares it. */
  let leasing = 0
  const hasQueue = () => pool.waitingCount - leasing > pool.idleCount
  const isFull = () => pool.waitingCount >= pool.idleCount && pool.totalCount >= (pool.options?.max ?? 0)
  // Detects that a transaction holds a connection while it waits for a load, which in turn waits for a connection.
  const deadlockDetector = new Standstill(isFull)
  // The proxy does not see a `pool.query` end. If callers are queued, its connection is acquired again, which shows it.
  pool.prependListener?.("acquire", deadlockDetector.onProgress)
  const activity: PoolActivity = { checkouts: new InFlight(), transactions: new InFlight(), hasQueue, deadlockDetector }
  const lender = new Lender({
    isFull,
    lease: () =>
      new Promise((resolve, reject) => {
        leasing++
        withClient(pool, (error, client) => {
          leasing--
          if (client === undefined) reject(error)
          else resolve(Leases.ofOwn(client, usage.isWrapped, pool.options?.max ?? 1))
        })
      })
  })

  /** Tracks each connection's session changes, such as a `SET` or a transaction left open, which stop caching. */
  const sessions = new PgSessions(writer)
  /**
   * Hooks a client's `query` in place. It gives the function to call at each **checkout** (a `pool.connect()`), and
   * `isOn`, which says whether the last checkout was through the proxy. Otherwise the statements pass untouched.
   * `lease` lends the connection to a layer. `begin` turns the hook on for one checkout, and `end` finishes that.
   */
  const hook = (client: PoolClient) => {
    let discard = ignore
    const lease = async () => Leases.ofBorrowed(client, () => discard())
    const connection = new HookedConnection(writer, { lender, lease, activity, onWait: listeningTo(client) })
    const { begin, end, isOn } = PoolClients.install(client, connection, (parts) => sessions.onQuery(client, parts))
    WrappedClients.add(client, connection)
    let [release, hookedRelease]: [PoolClient["release"], unknown] = [client.release, undefined]
    const onCheckout = (checkedOutBy: Checkout) => {
      // The pool gives a client a new `release` each time, which throws if it is called twice. A subclass may replace
      // it with one that commits, and gives a promise of that.
      if (client.release !== hookedRelease) release = client.release
      const [current, endCheckout] = [release, activity.checkouts.begin()]
      let releasedBy: "user" | "outbox" | undefined
      const releaseBy = (who: "user" | "outbox", parts: ReadonlyArray<unknown>) => {
        releasedBy = who
        endCheckout()
        // Waits for any loan to end, finishes the hook's checkout, and then calls pg's own `release`.
        return connection.release(() => end(() => Reflect.apply(current, client, parts)))
      }
      connection.hold(checkedOutBy)
      begin()
      hookedRelease = client.release = shortLived((...parts: Array<unknown>) => {
        if (releasedBy === undefined) return releaseBy("user", parts)
        // A user's second release throws, as without the hook, unless the connection is on loan.
        return releasedBy === "user" && !connection.isLent ? Reflect.apply(current, client, parts) : undefined
      })
      // If a borrowed connection proves to be gone, it is released with `true`, which makes pg destroy it. A full pool
      // can then open a connection for the outbox.
      discard = () => void (releasedBy === undefined && releaseBy("outbox", [true]))
    }
    return { onCheckout, isOn }
  }
  const hooks = new WeakMap<PoolClient, ReturnType<typeof hook>>()
  const hookOf = (client: PoolClient) => hooks.getOrInsertComputed(client, hook)
  // The hook precedes the application's listeners, so that it is the `query` which they save and later restore.
  const onConnect = (client: PoolClient) => void (usage.isWrapped && hookOf(client))
  pool.prependListener?.("connect", Object.assign(onConnect, { [hookMarker]: true }))
  /** The client that was checked out last. The pool's `query` needs any client, for its type parsers. */
  let lastClient: PoolClient | undefined
  pool.prependListener?.("acquire", (client) => {
    if (!usage.isWrapped) return
    hookOf(client)
    sessions.onAcquire(client)
    lastClient = client
  })
  pool.prependListener?.("release", (error, client) => void (error || sessions.onRelease(client)))
  pool.prependListener?.("remove", (client) => sessions.onRemove(client))
  const connect = (callback?: Query.Callback) => {
    // The caller's async context gets a flag, by which the cache knows the code that runs in this connection's
    // transaction. Its loads are marked as waiting for the driver, since an unexplained wait keeps a load uncached.
    const [checkedOutBy, endWait] = [flagCheckout(), Waits.startDriverWait(Callers.recordings())]
    const checkOut = (client: PoolClient): PoolClient => {
      endWait()
      hookOf(client).onCheckout(checkedOutBy)
      return client
    }
    const fail = (error: unknown): never => {
      endWait()
      checkedOutBy.flag?.end()
      throw error
    }
    if (!Query.isCallback(callback)) return pool.connect().then(checkOut, fail)
    const bound = Query.bound(callback)
    return withClient(pool, (error, client, done) => {
      endWait()
      if (client === undefined) checkedOutBy.flag?.end()
      bound(error, client, client ? checkOut(client).release : done)
    })
  }
  const direct = Query.hook(pool, ofPool(writer, activity), "pool", () => lastClient)
  /**
   * Runs the pool's `query` with a `connect` that the application has put on the proxy, as to set a tenant. That may
   * give any client, so a write waits for the outbox here, unless its client has a hook that has done so.
   */
  const throughConnect = (parts: Array<unknown>) => {
    let hasWaited = false
    const connectForQuery = (use: ConnectCallback) =>
      withClient(proxy, (error, client, done) => {
        hasWaited = client !== undefined && hooks.get(client)?.isOn() === true
        use(error, client && forQuery(client), done)
      })
    const query = pool.query.bind(Object.create(proxy, { connect: { value: connectForQuery } }))
    const sender = ofPool(writer, activity, () => hasWaited)
    return Query.hook({ query }, sender, "pool", () => lastClient)(...parts)
  }
  const members: Facade.Members = {
    connect,
    query: (...parts: Array<unknown>) => (members.connect === connect ? direct(...parts) : throughConnect(parts))
  }
  const proxy = Facade.make(pool, members)
  return {
    proxy,
    lender,
    writer,
    // The hook tells the connections apart, and tracks each one's session.
    connections: "known",
    // Completes a warning about the writes that can be lost if a layer shares the application's pool.
    atRisk: "a transaction that is sent by pool.query",
    // The layer's polls keep connections open that the pool would have closed, so their errors are its business too.
    onLayer: () => ignoreErrors(pool)
  }
}
