/** A client of postgres.js. */
import { Readable } from "node:stream"
import { text as textOf } from "node:stream/consumers"
import { pipeline } from "node:stream/promises"
import postgres from "postgres"
import type { Query } from "../Program.ts"
import { declared, lossOf, type Open, optionsOf, type Sql } from "./Application.ts"

type Result = postgres.RowList<Array<postgres.Row>>

/** A text of several statements may give a list of results. */
const shown = (result: Result | Array<Result>): unknown =>
  "command" in result ? { command: result.command, count: result.count, rows: [...result] } : result.map(shown)

type Queries = Pick<postgres.Sql, "unsafe">

const send = (sql: Queries, { text, values }: Query): Promise<unknown> => {
  const strings = text.split("$1")
  const query: postgres.PendingQuery<Array<postgres.Row>> =
    values === undefined
      ? sql.unsafe(text)
      : Reflect.apply(Object(sql), undefined, [Object.assign(strings, { raw: strings }), ...values])
  return query.execute().then(shown)
}

/**
 * The body of a transaction never ends once its connection has closed, because postgres.js would crash on sending the
 * rollback. `begin` fails all the same.
 */
const guarded =
  (body: (sql: Sql) => Promise<void>) =>
  (tx: postgres.TransactionSql): Promise<unknown> =>
    body({ ...sqlOf(tx), transaction: (inner) => tx.savepoint(guarded(inner)) }).catch((error) =>
      lossOf(error) === undefined ? Promise.reject(error) : new Promise(() => {})
    )

const sqlOf = (sql: Queries): Sql => ({
  query: (query) => send(sql, query),
  cursor: async (text) => {
    const pages: Array<unknown> = []
    for await (const rows of sql.unsafe(text).cursor(1)) pages.push([...rows])
    return pages
  },
  copyIn: async (text, lines) => pipeline(Readable.from(lines), await sql.unsafe(text).writable()),
  copyOut: async (text) => textOf(await sql.unsafe(text).readable())
})

export const postgresJs: Open = async ({ layerUrl, setting, subject, url }) => {
  const options = { onnotice: () => {}, ...(setting.hasPgBouncer && { prepare: false, max_pipeline: 1 }) }
  const bare = postgres(url, { ...options, max: setting.size })
  const driver = subject?.Outbox.driver(bare) ?? bare
  const own = subject && setting.setUp === "own" ? postgres(layerUrl, { ...options, max: 2 }) : undefined
  return {
    sql: { ...sqlOf(driver), transaction: (body) => driver.begin(guarded(body)) },
    hold: async (body) => {
      const reserved = await driver.reserve()
      await body(sqlOf(reserved))
      reserved.release()
    },
    endDuring: async (query) => (await Promise.all([send(driver, query), driver.end()]))[0],
    layer: subject?.Outbox.layer(declared(subject, setting), { ...optionsOf(setting), driver: own ?? driver }),
    // Without a timeout, end() waits for ever for a connection that has dropped during a query.
    close: () => Promise.all([driver.end({ timeout: 0 }), own?.end({ timeout: 0 })])
  }
}
