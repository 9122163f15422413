/** What the drill adds to a taught set-up: a declared table that nobody writes, and a count of the layer's queries. */

import { Effect, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import type pg from "pg"

const priceRows = Outbox.table("prices")
const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })

/** Reads a value of the unwritten table, and gives 1 for a hit. Its load sends no query, so a miss shows at once. */
export const unwrittenHit = Effect.gen(function* () {
  let isHit = true
  const load = Effect.map(Outbox.reads(priceRows.all), () => {
    isHit = false
    return 9
  })
  yield* prices.getOrElse("tea", load)
  return Number(isHit)
})

const queries = { open: 0, most: 0 }

/** The most queries that the layer has had on its pool at one time, running or waiting for a connection. */
export const mostQueries = Effect.sync(() => queries.most)

const record = (open: number) => {
  queries.open = open
  queries.most = Math.max(queries.most, open)
}

/** Counts the layer's queries on an SQL client, where each reserves a connection. */
const countReservations = Effect.map(SqlClient.SqlClient, (sql) => {
  const add = (count: number) => Effect.sync(() => record(queries.open + count))
  const counted = Effect.acquireRelease(add(1), () => add(-1))
  Object.assign(sql, { reserve: Effect.andThen(counted, sql.reserve) })
})

/** Takes the place of `Outbox.migration`. */
export const migration = (tables: ReadonlyArray<Outbox.Rule>, options?: Outbox.OutboxOptions) =>
  Outbox.migration([...tables, priceRows], options)

/** Takes the place of `Outbox.layer`. */
export const layer = (tables: ReadonlyArray<Outbox.Rule>, options: Outbox.LayerOptions | { driver: pg.Pool } = {}) => {
  const all = [...tables, priceRows]
  if (!("driver" in options)) return Layer.provide(Outbox.layer(all, options), Layer.effectDiscard(countReservations))
  const { driver } = options
  // The number peaks just before a release, and the pool reports one while its client still counts as busy.
  driver.on("release", () => record(driver.totalCount - driver.idleCount + driver.waitingCount))
  return Outbox.layer(all, options)
}
