/** The service without a cache, whose SQL client the other contenders use too. */
import * as PgClient from "@effect/sql-pg/PgClient"
import * as Redacted from "effect/Redacted"
import { type Place, urlOfDatabase } from "../../calls/Place.ts"
import { type Cache, ignored } from "../app/Cache.ts"

/** Its connections stay open during the other contenders' turns, as those of a busy service would. */
export const database = (place: Place, maxConnections = 10) =>
  PgClient.layer({ url: Redacted.make(urlOfDatabase(place)), maxConnections, idleTimeout: "1 hour" })

export const make = (place: Place): Cache => ({
  layer: database(place),
  store: () => (_, load) => load,
  reads: ignored,
  remove: ignored
})
