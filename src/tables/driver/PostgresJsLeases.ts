/**
 * Runs the cache's own queries, such as those of `Outbox.layer` ("the outbox"), on the application's postgres.js
 * client. A `Lease` is the cache's temporary use of a connection. On the pool, a query and its settings are sent as one
 * text (`atOnce`), which PostgreSQL runs as one transaction. This avoids `reserve` and `begin`, which are not safe in
 * postgres.js 3: `reserve` loses a connection that is reconnecting, and `begin` can leave a connection in a transaction
 * if its pipeline is full.
 */
import * as Predicate from "effect/Predicate"
import { inline } from "../text/Tokens.ts"
import type { Lease } from "./Lender.ts"

interface Sql {
  readonly unsafe: (text: string, parameters: Array<unknown>) => object
}

interface Reserved extends Sql {
  readonly release: () => void
}

export interface Client extends Sql {
  readonly reserve: () => Promise<Reserved>
  readonly options: {
    readonly transform: { readonly column: { readonly from?: ((name: string) => string) | undefined } }
  }
}

type RawRows = ReadonlyArray<ReadonlyArray<Uint8Array | null>> & {
  readonly columns?: ReadonlyArray<{ readonly name: string }>
}

const decoder = new TextDecoder()

/**
 * Runs a query and returns its rows as text, without the client's transforms, which only postgres.js 4 can turn off.
 * Raw rows bypass the transforms of values. A transformed column name is restored by finding the word in the query's
 * text that transforms to it.
 */
const rowsOf = async ({ options }: Client, sql: Sql, text: string, parameters: ReadonlyArray<unknown>) => {
  // For parameters, postgres.js first asks the server to describe the statement, which hangs behind some PgBouncers.
  const isText = parameters.every(Predicate.isString)
  const query = Object(isText ? sql.unsafe(inline(text, parameters), []) : sql.unsafe(text, [...parameters])).raw()
  const result = await (query.transform?.(false) ?? query).execute()
  // A text of several statements may give a list of results.
  const rows: RawRows = "command" in result ? result : result.at(-1)
  if (rows.some((row) => !Array.isArray(row)))
    throw new Error("postgres.js 3 cannot turn transform.row off: give the layer a client without it")
  const { from } = options.transform.column
  const names = new Map(from && text.match(/\b[a-z][a-z\d]*(?:_[a-z\d]+)*\b/g)?.map((word) => [from(word), word]))
  const columns = rows.columns?.map(({ name }) => names.get(name) ?? name) ?? []
  return rows.map((row) => Object.fromEntries(row.map((value, at) => [columns[at], value && decoder.decode(value)])))
}

const isDisconnection = (error: unknown): boolean => {
  const { code, severity, syscall } = Object(error)
  return severity === "FATAL" || syscall !== undefined || /^CONNECTION_/.test(code)
}

/**
 * Makes a `Lease` of a reserved connection. Once the connection has closed, the lease neither queries nor releases it,
 * because postgres.js 3 would then throw an error that no promise catches.
 */
export const ofReserved = (client: Client, sql: Sql, release = () => {}): Lease => {
  let closed: { readonly error: unknown } | undefined
  const query: Lease["query"] = async (text, parameters) => {
    if (closed !== undefined) throw closed.error
    return rowsOf(client, sql, text, parameters).catch((error: unknown) => {
      if (isDisconnection(error)) closed = { error }
      throw error
    })
  }
  return { query, atOnce: query, release: () => closed === undefined && release() }
}

/** For how many milliseconds a query pauses while it would disturb a statement of the application's. */
const pause = 5

/** What a lease on the pool needs in order to keep out of the application's way. */
export interface Sharing {
  readonly isPaused: () => boolean
  readonly onQuery: (query: object) => void
  /** Whether a query that gets no answer may be cancelled. */
  readonly mayCancel: () => boolean
}

/**
 * Makes a `Lease` that sends each query to the pool. It reserves a connection only for a `begin`, which only the audits
 * in tests send.
 */
export const ofPool = (client: Client, { isPaused, mayCancel, onQuery }: Sharing): Lease => {
  let reserved: Lease | undefined
  let lastQuery: object | undefined
  const pool: Sql = {
    unsafe: (text, parameters) => {
      lastQuery = client.unsafe(text, parameters)
      onQuery(lastQuery)
      return lastQuery
    }
  }
  let isAbandoned = false
  const whenUnpaused = async <A>(run: () => Promise<A>): Promise<A> => {
    while (isPaused()) {
      if (isAbandoned) throw new Error("the application's transaction or COPY has the connection")
      await new Promise((resolve) => setTimeout(resolve, pause))
    }
    return run()
  }
  /**
   * Sends a query, and repeats it after a disconnection, which is safe for the outbox's queries. Version 3 also gives
   * the error of a closed connection to the next query, and refuses a query that it has put on the connection of a
   * `COPY`.
   */
  const send = (text: string, parameters: ReadonlyArray<unknown>, repeats = 2): ReturnType<Lease["query"]> =>
    whenUnpaused(() => rowsOf(client, pool, text, parameters)).catch((error: unknown) =>
      repeats > 0 && !isAbandoned && (isDisconnection(error) || Object(error).code === "COPY_IN_PROGRESS")
        ? send(text, parameters, repeats - 1)
        : Promise.reject(error)
    )
  return {
    query: async (text, parameters) => {
      if (reserved === undefined && text.startsWith("begin")) {
        const sql = await whenUnpaused(() => client.reserve())
        reserved = ofReserved(client, sql, sql.release)
      }
      return (reserved?.query ?? send)(text, parameters)
    },
    atOnce: send,
    abandon: () => {
      isAbandoned = true
      if (mayCancel())
        Object(lastQuery)
          .cancel?.()
          .catch(() => {})
    },
    release: () => reserved?.release()
  }
}
