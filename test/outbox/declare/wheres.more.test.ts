/** The audit gives the same reports on wrapped drivers as on Effect's SQL client. */
import { describe, it, layer } from "@effect/vitest"
import { Effect } from "effect"
import type * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import * as Drivers from "../../tables/driver/support.ts"
import { serverLayer } from "../support.ts"
import { meetsTable, patience, type Send, withDriver } from "../whereAudits.ts"
import type { Row } from "./wheres.ts"

interface Queryable {
  readonly query: (text: string, parameters?: ReadonlyArray<unknown>) => Promise<{ readonly rows: ReadonlyArray<Row> }>
}

const onOneConnection =
  (driver: Queryable): Send<never> =>
  (statements) =>
    Drivers.promised(async () => {
      let rows: ReadonlyArray<Row> = []
      await driver.query("begin")
      for (const [text, ...parameters] of statements) rows = (await driver.query(text, parameters)).rows
      await driver.query("commit")
      return rows
    })

/** All drivers of these tests have one of the two methods. */
const queryable = (driver: object): Queryable =>
  "unsafe" in driver ? { query: async (...query) => ({ rows: await Object(driver).unsafe(...query) }) } : Object(driver)

const meetsOn = <R>(connect: Effect.Effect<Outbox.Driver, never, R>) =>
  withDriver(connect, (driver) => meetsTable(onOneConnection(queryable(driver))))

it.live("kinds of query and kinds of mistake, on PGlite", () => meetsOn(Drivers.pglite), patience)

describe.skipIf(!Postgres.isInstalled)("kinds of query and kinds of mistake", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("on pg", () => meetsOn(Drivers.drivers["a Client of pg"]), patience)

    const single = Effect.flatMap(Drivers.database, (url) => Drivers.postgresJs(url, { max: 1 }))
    it.effect("on postgres.js", () => meetsOn(single), patience)
  })
})
