/** The hook for a `Pool` or a `Client` of node-postgres. */
import * as Predicate from "effect/Predicate"
import { Connection, ofPool, type Sender, type Statement } from "./Connection.js"
import * as Facade from "./Facade.js"
import { type Hooked, ifIdle, type Lease, Lender } from "./Lender.js"

type Callback = (...parts: Array<unknown>) => void

interface Queryable {
  readonly query: (...parts: Array<unknown>) => Promise<{ readonly rows: ReadonlyArray<unknown> }>
}

export interface Client extends Queryable {
  readonly on: (event: "error", listener: () => void) => unknown
  readonly off: (event: "error", listener: () => void) => unknown
  /** Older versions lack this. It gives "I" if the connection was in no transaction after its last query. */
  readonly getTransactionStatus?: () => string | null
  readonly end: (callback: () => void) => unknown
}

interface PoolClient extends Client {
  readonly release: Callback
}

export interface Pool extends Queryable {
  readonly connect: () => Promise<PoolClient>
  readonly options?: { readonly max?: number }
  readonly totalCount: number
  readonly idleCount: number
  readonly waitingCount: number
}

const isCallback = (value: unknown): value is Callback => typeof value === "function"

/**
 * Reads the statement from the arguments of `query`, whose first is a text, a config object, or an object such as a
 * cursor. A query stream keeps its statement in its `cursor`.
 */
const statementOf = (query: unknown, values: unknown): Statement => {
  const { cursor, text, values: own } = typeof query === "string" ? { text: query } : Object(query)
  if (text === undefined && Predicate.isObject(cursor)) return statementOf(cursor, undefined)
  return { text: typeof text === "string" ? text : undefined, parameters: [values, own].find(Array.isArray) ?? [] }
}

/**
 * Passes a promise's outcome to a Node-style callback. The call is made outside the promise chain, so that an exception
 * in the callback is uncaught, as it is without the hook.
 */
const callBack = (result: Promise<Array<unknown>>, callback: Callback): undefined =>
  void result.then(
    (parts) => queueMicrotask(() => callback(...parts)),
    (failure: unknown) => queueMicrotask(() => callback(...(Array.isArray(failure) ? failure : [failure])))
  )

/** Makes the hooked `query`, for all its forms: with a promise, with a callback, and with a submittable (a cursor). */
const queryOf =
  (self: Queryable, sender: Sender, isPool: boolean) =>
  (...parts: Array<unknown>) => {
    const [query, values] = parts
    if (typeof query !== "string" && !Predicate.isRecord(query)) return self.query(...parts)
    const statement = statementOf(query, values)
    if (!isPool && Predicate.hasProperty(query, "submit")) {
      sender.pass(statement, () => self.query(...parts))
      return query
    }
    const given = parts.findIndex(isCallback)
    const callback = given > 0 || isPool ? parts[given] : Object(query).callback
    if (!isCallback(callback)) return sender.send(statement, () => self.query(...parts))
    const run = () =>
      new Promise<Array<unknown>>((resolve, reject) => {
        self.query(query, given === 1 ? undefined : values, (...all: Array<unknown>) =>
          all[0] ? reject(all) : resolve(all)
        )
      })
    return callBack(sender.send(statement, run), callback)
  }

const ignore = () => {}

/**
 * Makes a `Lease` of a pg client, and listens to the client's errors. Without a listener, a connection that breaks
 * between two queries would end the process. `release` is absent for a client outside a pool, which the lease never
 * closes, since nothing would replace it.
 */
const leaseOf = (client: Client, release?: (isBroken: boolean) => void): Lease => {
  let isBroken = false
  client.on("error", ignore)
  return {
    query: async (text, parameters) => {
      try {
        return (await client.query(text, [...parameters])).rows
      } catch (error) {
        // Only the server's refusal of a statement leaves the connection fit for use. Errors of the class 57P end the
        // session.
        const { code, severity } = Object(error)
        isBroken ||= severity === undefined || severity === "FATAL" || /^57P/.test(code)
        throw error
      }
    },
    abandon: release && (() => client.end(ignore)),
    release: () => {
      release?.(isBroken)
      client.off("error", ignore)
    }
  }
}

export const ofClient = (client: Client): Hooked => {
  const lender = new Lender()
  const connection = new Connection(client, { lender, lease: async () => ifIdle(leaseOf(client)) })
  lender.offer(connection)
  return { proxy: Facade.make(client, { query: queryOf(client, connection, false) }), lender }
}

export const ofPgPool = (pool: Pool): Hooked => {
  const lender = new Lender({
    isFull: () => pool.waitingCount >= pool.idleCount && pool.totalCount >= (pool.options?.max ?? 0),
    lease: async () => {
      const client = await pool.connect()
      const lease = leaseOf(client, (isBroken) => client.release(isBroken))
      // The pool may hand out a client that was released with an open transaction, so `ifIdle` checks unless pg reports
      // the client as idle.
      return client.getTransactionStatus?.() === "I" ? lease : ifIdle(lease)
    }
  })

  /** Wraps a client once, and gives the function to call at each checkout. */
  const hook = (client: PoolClient): (() => PoolClient) => {
    let discard = ignore
    const lease = async () => ifIdle(leaseOf(client, (isBroken) => isBroken && discard()))
    const connection = new Connection(pool, { lender, lease })
    const members: Facade.Members = { query: queryOf(client, connection, false) }
    const proxy = Facade.make(client, members)
    return () => {
      // The pool gives a client a new `release` each time.
      const { release } = client
      let releasedBy: "user" | "outbox" | undefined
      members.release = (...parts: Array<unknown>) => {
        if (releasedBy === "outbox") return
        releasedBy = "user"
        connection.release(() => release(...parts))
      }
      // This releases a broken client at once, so that a full pool can open a connection for the outbox.
      discard = () => {
        if (releasedBy !== undefined) return
        releasedBy = "outbox"
        connection.release(() => release(true))
      }
      return proxy
    }
  }
  // A client gets the same proxy at each checkout, since libraries recognize a connection that they have set up by its
  // identity.
  const hooks = new WeakMap<Client, () => PoolClient>()
  const checkOut = async (): Promise<PoolClient> => {
    const client = await pool.connect()
    const handOut = hooks.get(client) ?? hook(client)
    hooks.set(client, handOut)
    return handOut()
  }
  const connect = (callback?: Callback) => {
    if (callback === undefined) return checkOut()
    const parts = checkOut().then(
      (client) => [undefined, client, client.release],
      (error: unknown) => [error, undefined, ignore]
    )
    return callBack(parts, callback)
  }
  return { proxy: Facade.make(pool, { query: queryOf(pool, ofPool(pool), true), connect }), lender }
}
