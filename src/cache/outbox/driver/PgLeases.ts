/** Runs the outbox's own queries on a client of node-postgres. */
import { inline } from "../connection/Tokens.js"
import { ifIdle, type Lease } from "./Lender.js"

interface Result {
  readonly rows: ReadonlyArray<unknown>
}

export interface Client {
  /** A text of several statements gives a list of results. */
  readonly query: (...parts: Array<unknown>) => Promise<Result | ReadonlyArray<Result>>
  readonly on: (event: "error", listener: () => void) => unknown
  readonly off: (event: "error", listener: () => void) => unknown
  /** Older versions lack this. It gives "I" if the connection was in no transaction after its last query. */
  readonly getTransactionStatus?: () => string | null
  readonly pipeline?: boolean
  readonly end: (...parts: Array<unknown>) => unknown
}

const ignore = () => {}

type Send = (text: string, values: Array<unknown>) => ReturnType<Client["query"]>

/**
 * Makes a `Lease` of a client, and listens to the client's errors. Without a listener, a connection that breaks between
 * two queries would end the process.
 */
const leaseOf = (client: Client, send: Send, release: (isBroken: boolean) => void): Lease => {
  let isBroken = false
  const onError = () => {
    isBroken = true
  }
  client.on("error", onError)
  const query: Lease["query"] = async (text, parameters) => {
    try {
      return [await send(text, [...parameters])].flat().at(-1)?.rows ?? []
    } catch (error) {
      // Only the server's refusal of a statement leaves the connection fit for use. Errors of the class 57P end the
      // session.
      const { code, severity } = Object(error)
      isBroken ||= severity === undefined || severity === "FATAL" || /^57P/.test(code)
      throw error
    }
  }
  return {
    query,
    release: () => {
      release(isBroken)
      client.off("error", onError)
    }
  }
}

/**
 * Leases a client that the outbox has checked out itself. It closes the connection if that falls silent, or may be left
 * in the outbox's transaction.
 */
export const ofOwn = (client: Client & { readonly release: (isBroken: boolean) => void }, isShared: boolean): Lease => {
  const own = leaseOf(
    client,
    (text, values) => client.query(text, values),
    (isBroken) => client.release(isBroken)
  )
  const lease = { ...own, abandon: () => client.end(ignore) }
  // The pool may hand out a client that was released with an open transaction, so `ifIdle` checks unless pg reports the
  // client as idle.
  return client.getTransactionStatus?.() === "I" ? lease : ifIdle(lease, isShared)
}

/**
 * The `query_timeout` of the outbox's queries on a borrowed client in pipeline mode, where pg closes the connection of
 * a query that times out. It is far above the server's timeout for these queries.
 */
const patience = 60_000

/**
 * Leases a client that the application holds. `onBroken` is called if the connection has proved to be gone. The outbox
 * may not close it, so each transaction is one text, which no lost `rollback` can leave open.
 */
export const ofBorrowed = (client: Client, onBroken = ignore): Lease => {
  // A `query` that the application has put on this client may not expect a list of results, so the class's is used.
  const query: Client["query"] = Object.getPrototypeOf(client).query ?? client.query
  const send: Send = (text, values) =>
    query.call(client, client.pipeline === true ? { text, query_timeout: patience } : text, values)
  const lease = leaseOf(client, send, (isBroken) => isBroken && onBroken())
  return ifIdle({ ...lease, atOnce: (text, parameters) => lease.query(inline(text, parameters), []) })
}
