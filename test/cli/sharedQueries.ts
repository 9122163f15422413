/** Queries of `PgCache.layerShared` on PGlite, whose entries the command is to show. */
import { PGlite } from "@electric-sql/pglite"
import { Effect, Layer, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"

const [users, teams] = [PgCache.table("users", { id: "integer" }), PgCache.table("teams")]

export const userOf = PgCache.query("user", (id: number) => Effect.succeed({ id, name: "Ada\u202e" }), {
  args: Schema.Number,
  schema: Schema.Struct({ id: Schema.Number, name: Schema.String }),
  ttl: "1 hour",
  version: 2,
  reads: (id) => [users.where({ id }), teams.all]
})

/** A migrated PGlite, and a function that runs reads in a process of their own until the servers have their entries. */
export const database = async () => {
  const driver = await PGlite.create()
  await driver.exec("create table users (id int); create table teams (id int)")
  await driver.exec(PgCache.migration([users, teams]))
  const share = <E>(
    client: Layer.Layer<GhostDB, unknown>,
    reads: Effect.Effect<unknown, E, GhostDB | PgCache.PgCache>
  ) =>
    Effect.provide(
      Effect.andThen(reads, GhostDB.awaitIdle),
      Layer.provideMerge(PgCache.layerShared([users, teams], { driver }), client)
    )
  return { share, close: () => driver.close() }
}
