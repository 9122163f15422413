/** The outbox's own queries on postgres.js. */
import type { Lease } from "./Lender.js"

interface Sql {
  readonly unsafe: (text: string, parameters: Array<unknown>) => object
}

export interface Client {
  readonly begin: (body: (tx: Sql) => Promise<void>) => Promise<unknown>
  readonly options: {
    readonly transform: { readonly column: { readonly from?: ((name: string) => string) | undefined } }
  }
}

type RawRows = ReadonlyArray<ReadonlyArray<Uint8Array | null>> & {
  readonly columns?: ReadonlyArray<{ readonly name: string }>
}

const decoder = /* @__PURE__ */ new TextDecoder()

/**
 * Runs a query without the client's transforms, which only version 4 can turn off. Raw rows escape those of values, and
 * the words of the query tell the true names of the columns.
 */
const rowsOf = async ({ options }: Client, sql: Sql, text: string, parameters: ReadonlyArray<unknown>) => {
  const query = Object(sql.unsafe(text, [...parameters])).raw()
  const rows: RawRows = await (query.transform?.(false) ?? query)
  if (!rows.every(Array.isArray))
    throw new Error("postgres.js 3 cannot turn transform.row off: give the layer a client without it")
  const { from } = options.transform.column
  const names = new Map(from && text.match(/\b[a-z][a-z\d]*(?:_[a-z\d]+)*\b/g)?.map((word) => [from(word), word]))
  const columns = rows.columns?.map(({ name }) => names.get(name) ?? name) ?? []
  return rows.map((row) => Object.fromEntries(row.map((value, at) => [columns[at], value && decoder.decode(value)])))
}

/** One connection. It gets no query once it has closed, because version 3 would throw outside all promises. */
class Line {
  closed: { readonly error: unknown } | undefined

  constructor(
    private readonly client: Client,
    private readonly sql: Sql
  ) {}

  readonly query: Lease["query"] = async (text, parameters) => {
    if (this.closed !== undefined) throw this.closed.error
    try {
      return await rowsOf(this.client, this.sql, text, parameters)
    } catch (error) {
      const { code, severity, syscall } = Object(error)
      if (severity === "FATAL" || syscall !== undefined || /^CONNECTION_/.test(code)) this.closed = { error }
      throw error
    }
  }
}

/** A connection that the user has reserved. */
export const ofReserved = (client: Client, sql: Sql): Lease => ({
  query: new Line(client, sql).query,
  release: () => {}
})

const rolledBack = /* @__PURE__ */ Symbol()

/**
 * A connection of the pool, in a transaction of the driver. `reserve` would be simpler, but version 3 loses a connection
 * that is reserved while it reconnects. So the outbox's `begin` only sets the modes, its `commit` and `rollback` end the
 * driver's transaction, and a query without a `begin` is committed at once.
 */
const ofTransaction = (client: Client, onEnded: () => void): Promise<Lease> =>
  new Promise((resolve, reject) => {
    const hold = (tx: Sql) =>
      new Promise<void>((commit, rollBack) => {
        const line = new Line(client, tx)
        let hasBegun = false
        const end = async (commits: boolean) => {
          if (line.closed !== undefined) throw line.closed.error
          if (commits) commit()
          else rollBack(rolledBack)
          await ended.catch((error: unknown) => (error === rolledBack ? undefined : Promise.reject(error)))
          onEnded()
          return []
        }
        const query: Lease["query"] = async (text, parameters) => {
          if (text === "commit" || text === "rollback") return end(text === "commit")
          hasBegun ||= text.startsWith("begin ")
          const rows = await line.query(text.replace(/^begin /, "set transaction "), parameters)
          if (!hasBegun) await end(true)
          return rows
        }
        ended.catch((error: unknown) => {
          if (error !== rolledBack) line.closed ??= { error }
        })
        resolve({ query, release: () => void end(false).catch(() => {}) })
      })
    const ended = client.begin(hold)
    ended.catch(reject)
  })

/** A lease of the pool. Each of its transactions may get another connection. */
export const ofPool = async (client: Client): Promise<Lease> => {
  let current: Lease | undefined
  const begin = () =>
    ofTransaction(client, () => {
      current = undefined
    })
  // Version 3 gives the error by which the server has ended a connection to the next query too.
  const next = () => begin().catch(begin)
  current = await next()
  return {
    query: async (text, parameters) => {
      current ??= await next()
      return current.query(text, parameters)
    },
    release: () => current?.release()
  }
}
