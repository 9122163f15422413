/**
 * Runs the cache's own queries on a client of node-postgres, such as those by which `Outbox.layer` ("the outbox") reads
 * the log of changed rows. A `Lease` is a connection that the outbox has to itself for a while. It comes from a pool,
 * or is borrowed from a caller whose commit waits for the outbox, since such callers may hold all of a pool's clients.
 */
import * as Sha256 from "../../core/model/Sha256.ts"
import { inline } from "../text/Tokens.ts"
import { type Lease, outsideTransactionOnly } from "./Lender.ts"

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
  readonly processID?: unknown
  readonly end: (...parts: Array<unknown>) => unknown
}

const ignore = () => {}

type Send = (text: string, values: Array<unknown>) => ReturnType<Client["query"]>

/**
 * Makes a `Lease` of a client, and listens to the client's errors. Without a listener, a connection that breaks between
 * two queries would end the process. `isHarmless` picks those of pg's own errors after which the connection is kept.
 */
const leaseOf = (
  client: Client,
  send: Send,
  release: (isBroken: boolean) => void,
  isHarmless = (_: unknown) => false
): Lease & { readonly queryBy: (send: Send) => Lease["query"] } => {
  let isBroken = false
  const onError = () => {
    isBroken = true
  }
  client.on("error", onError)
  const queryBy =
    (by: Send): Lease["query"] =>
    async (text, parameters) => {
      try {
        return [await by(text, [...parameters])].flat().at(-1)?.rows ?? []
      } catch (error) {
        // Only the server's refusal of a statement leaves the connection fit for use. Errors of the class 57P end the
        // session.
        const { code, severity } = Object(error)
        isBroken ||= severity === undefined ? !isHarmless(error) : severity === "FATAL" || /^57P/.test(code)
        throw error
      }
    }
  return {
    query: queryBy(send),
    queryBy,
    release: () => {
      release(isBroken)
      client.off("error", onError)
    }
  }
}

/** The names of the prepared statements, by their texts. They are few, since only fixed texts are prepared. */
const names = new Map<string, string>()

const nameOf = (text: string) => names.getOrInsertComputed(text, () => `ghostdb_${Sha256.hex(text).slice(0, 16)}`)

/**
 * Leases a client that the outbox has checked out itself. It closes the connection if that stops responding, or may be
 * left in the outbox's transaction. `isShared` says that the application uses the pool too.
 */
export const ofOwn = (
  client: Client & { readonly release: (isBroken: boolean) => void },
  isShared: boolean,
  poolSize: number
): Lease => {
  const { query, queryBy, release } = leaseOf(
    client,
    (text, values) => client.query(text, values),
    (isBroken) => client.release(isBroken)
  )
  const prepared = queryBy((text, values) => client.query({ name: nameOf(text), text }, values))
  const lease: Lease = {
    query,
    prepared: isShared ? undefined : { processId: client.processID, query: prepared },
    mayBeHeld: !isShared && poolSize > 1,
    abandon: () => client.end(ignore),
    release
  }
  // The pool may hand out a client that was released with an open transaction. Unless pg reports the client as idle,
  // `outsideTransactionOnly` asks the server first, and refuses all queries if they would join such a transaction.
  return client.getTransactionStatus?.() === "I" ? lease : outsideTransactionOnly(lease, isShared)
}

/**
 * The `query_timeout` of the outbox's queries on a borrowed client. It is far above the server's timeout for these
 * queries, because in pipeline mode pg closes the connection of a query that times out, and otherwise the application's
 * next statement would be queued behind that query.
 */
const borrowedQueryTimeout = 60_000

/** Whether pg has stopped waiting for a query, which leaves the connection as it is. The error has no code. */
const isTimeout = (error: unknown): boolean => Object(error).message === "Query read timeout"

/**
 * Leases a client that the application holds. `onBroken` is called if the connection has proved to be gone. The outbox
 * may not close it, so `atOnce` sends each transaction as one text, which no lost `rollback` can leave open.
 */
export const ofBorrowed = (client: Client, onBroken = ignore): Lease => {
  // The class's `query` is used, since the client's own may have been replaced: by this package's hook, which observes
  // the application's statements, or by another library's patch that expects no list of results.
  const query: Client["query"] = client.constructor.prototype.query ?? client.query
  const send: Send = (text, values) => query.call(client, { text, query_timeout: borrowedQueryTimeout }, values)
  // Older versions ignore a query's own timeout, so the pool's can still fire, and must not discard the connection.
  const lease = leaseOf(client, send, (isBroken) => isBroken && onBroken(), isTimeout)
  return outsideTransactionOnly({ ...lease, atOnce: (text, parameters) => lease.query(inline(text, parameters), []) })
}
