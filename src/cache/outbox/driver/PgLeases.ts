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
  readonly end: (...parts: Array<unknown>) => unknown
}

const ignore = () => {}

/**
 * Makes a `Lease` of a client, and listens to the client's errors. Without a listener, a connection that breaks between
 * two queries would end the process. `options` are added to each query.
 */
const leaseOf = (client: Client, release: (isBroken: boolean) => void, options?: object): Lease => {
  let isBroken = false
  const onError = () => {
    isBroken = true
  }
  client.on("error", onError)
  const query: Lease["query"] = async (text, parameters) => {
    try {
      return [await client.query({ ...options, text, values: [...parameters] })].flat().at(-1)?.rows ?? []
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
    atOnce: (text, parameters) => query(inline(text, parameters), []),
    release: () => {
      release(isBroken)
      client.off("error", onError)
    }
  }
}

/** Leases a client that the outbox has checked out itself. It closes the connection if that falls silent. */
export const ofOwn = (client: Client & { readonly release: (isBroken: boolean) => void }): Lease => {
  const lease = { ...leaseOf(client, client.release), abandon: () => client.end(ignore) }
  // The pool may hand out a client that was released with an open transaction, so `ifIdle` checks unless pg reports the
  // client as idle.
  return client.getTransactionStatus?.() === "I" ? lease : ifIdle(lease)
}

/**
 * The timeout of the outbox's queries on a borrowed client, in place of the application's. In pipeline mode pg closes
 * the connection of a query that times out, so this is far above the server's timeout for these queries.
 */
const patient = { query_timeout: 60_000 }

/** Leases a client that the application holds. `onBroken` is called if the connection has proved to be gone. */
export const ofBorrowed = (client: Client, onBroken = ignore): Lease =>
  ifIdle(leaseOf(client, (isBroken) => isBroken && onBroken(), patient))
