/** A Pool and a Client of pg. */
import { nextTick } from "node:process"
import { Readable } from "node:stream"
import { text as textOf } from "node:stream/consumers"
import { pipeline } from "node:stream/promises"
import pg from "pg"
// @ts-expect-error: The package has no declarations.
import copy from "pg-copy-streams"
// @ts-expect-error: The package has no declarations.
import Cursor from "pg-cursor"
import { declared, lossOf, type Open, optionsOf, type Sql, type Surroundings } from "./Application.ts"

const ignore = () => {}

const shown = ({ command, rowCount, rows }: pg.QueryResult) => ({ command, rowCount, rows })

const sqlOf = (client: pg.ClientBase | pg.Pool): Sql => ({
  query: async ({ text, values }) => [await client.query(text, values && [...values])].flat().map(shown),
  cursor: async (text) => {
    const cursor = new Cursor(text)
    client.query(cursor)
    const pages = [await cursor.read(1), await cursor.read(100)]
    await cursor.close()
    return pages
  },
  copyIn: async (text, lines) => {
    const stream = copy.from(text)
    client.query(stream)
    await pipeline(Readable.from(lines), stream)
    return stream.rowCount
  },
  copyOut: (text) => {
    const stream = copy.to(text)
    client.query(stream)
    return textOf(stream)
  }
})

/** Wraps the driver and makes the layer. The layer's own pool gets no listener for its errors. */
const equipped = <D extends pg.Pool | pg.Client>(bare: D, { layerUrl, setting, subject }: Surroundings) => {
  const driver = subject?.Outbox.driver(bare) ?? bare
  const own = subject && setting.setUp === "own" ? new pg.Pool({ connectionString: layerUrl, max: 2 }) : undefined
  let ended: Promise<void> | undefined
  const end = () => {
    ended ??= driver.end()
    return ended
  }
  return {
    driver,
    end,
    sql: sqlOf(driver),
    layer: subject?.Outbox.layer(declared(subject, setting), { ...optionsOf(setting), driver: own ?? driver }),
    close: () => Promise.all([end(), own?.end()])
  }
}

/** Follows a pool's clients by its events, as Prisma does. The result throws for a client that is not checked out. */
const tracker = (pool: pg.Pool) => {
  const taken = new WeakSet<pg.PoolClient>()
  pool.on("acquire", (client) => taken.add(client)).on("release", (_, client) => taken.delete(client))
  return (client: pg.PoolClient) => {
    if (!taken.has(client)) throw new Error("the pool's events have not named this client")
  }
}

/**
 * Listens to a client's errors until the caller of `connect` can. The pool stops listening before its promise resolves,
 * so an error that arrives together with the answer that frees the client would end the process, also without the hook.
 */
const listenUntilHeld = (client: pg.PoolClient) => {
  client.on("error", ignore)
  nextTick(() => client.off("error", ignore))
}

export const pool: Open = async (surroundings) => {
  const { connectTimeout, queryTimeout, size, tracksClients } = surroundings.setting
  const options = { max: size, query_timeout: queryTimeout, connectionTimeoutMillis: connectTimeout }
  const bare = new pg.Pool({ connectionString: surroundings.url, ...options })
  bare.on("error", ignore).on("acquire", listenUntilHeld)
  const { driver, end, ...rest } = equipped(bare, surroundings)
  const recognize = tracksClients ? tracker(driver) : ignore
  return {
    ...rest,
    hold: async (body, listens) => {
      const client = await driver.connect()
      let isBroken = true
      if (listens) client.on("error", ignore)
      try {
        recognize(client)
        await body(sqlOf(client))
        isBroken = false
      } finally {
        client.release(isBroken)
        if (listens) client.off("error", ignore)
      }
    },
    endDuring: async (query) => {
      const client = await driver.connect()
      const result = sqlOf(client).query(query)
      return (await Promise.all([result.finally(() => client.release()), end()]))[0]
    }
  }
}

export const client: Open = async (surroundings) => {
  const { pipelines, queryTimeout } = surroundings.setting
  const options = { connectionString: surroundings.url, query_timeout: queryTimeout, pipeline: pipelines }
  const bare = new pg.Client(options).on("error", ignore)
  await bare.connect()
  const { driver, end, ...rest } = equipped(bare, surroundings)
  /** pg drops a query that times out in its queue, so this is repeated until it is confirmed. */
  const cleanUp = (attempts: number): Promise<unknown> =>
    driver
      .query("rollback; reset all; select pg_advisory_unlock_all()")
      .catch((error) => lossOf(error) === "timeout" && attempts > 0 && cleanUp(attempts - 1))
  return {
    ...rest,
    hold: (body) =>
      body(rest.sql).catch(async (error) => {
        await cleanUp(1000)
        throw error
      }),
    endDuring: async (query) => {
      const result = rest.sql.query(query)
      // Only in pipeline mode does end() wait for the queries before it.
      return (await Promise.all([result, pipelines ? end() : result.then(end, end)]))[0]
    }
  }
}
