/**
 * A process of the drill of `PgCache`, whose requests come from its parent. It has no handler for uncaught errors, so
 * whatever would end a user's process ends it too.
 */
import { randomUUID } from "node:crypto"
import { inspect } from "node:util"
import { PgClient } from "@effect/sql-pg"
import { Duration, Effect, Layer, ManagedRuntime, Redacted, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDBLive } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Redis from "effect-ghostdb/Redis"
import type { Answer, Request } from "../service.ts"
import { raise, todos } from "./todos.ts"

const { DATABASE_URL = "", NODES_FILE, REDIS, TIMEOUT } = process.env

const run = <Row extends object>(text: string) => Effect.flatMap(SqlClient.SqlClient, (sql) => sql.unsafe<Row>(text))

const find = (org: number) =>
  Effect.map(run<{ version: number }>(`select version from todos where org_id = ${org}`), ([row]) => ({
    version: row?.version ?? 0,
    load: `${process.pid} ${randomUUID()}`
  }))

const versionOf = PgCache.query("version", find, {
  args: Schema.Number,
  schema: Schema.Struct({ version: Schema.Number, load: Schema.String }),
  ttl: "1 hour",
  reads: (org_id) => [todos.where({ org_id })]
})

/** The loads of other processes whose results this one has served, with their organisations. */
const ofOthers = new Map<string, number>()

const routes = {
  read: (org: number) =>
    Effect.map(versionOf(org), ({ load, version }) => {
      if (!load.startsWith(`${process.pid} `)) ofOthers.set(load, org)
      return version
    }),
  write: (version: number) => Effect.as(run(raise(version)), version),
  loads: () => Effect.map(PgCache.stats, ({ loads }) => loads),
  sharedHits: () => Effect.sync(() => ofOthers.size),
  sharedHitsOf: (org: number) => Effect.sync(() => [...ofOthers.values()].filter((one) => one === org).length)
}

export type Route = keyof typeof routes

const options = TIMEOUT === undefined ? {} : { timeout: Duration.millis(Number(TIMEOUT)) }
const servers = REDIS !== undefined ? Redis.layer(JSON.parse(REDIS)) : NODES_FILE && GhostDBLive(NODES_FILE)
const cache: Layer.Layer<PgCache.PgCache, unknown, SqlClient.SqlClient> = servers
  ? Layer.provide(PgCache.layerShared([todos], { ...options, release: "1" }), servers)
  : PgCache.layer([todos], options)
const runtime = ManagedRuntime.make(Layer.provideMerge(cache, PgClient.layer({ url: Redacted.make(DATABASE_URL) })))

await runtime.runPromise(Effect.void)
process.on("message", async ({ id, key, route }: Request<Route>) => {
  const handler: Effect.Effect<number, unknown, PgCache.PgCache | SqlClient.SqlClient> = routes[route](key)
  const answer: Answer = await runtime.runPromise(PgCache.together(handler)).then(
    (value) => ({ value }),
    (error) => ({ error: inspect(error) })
  )
  process.send?.({ id, ...answer })
})
process.once("disconnect", () => void runtime.dispose())
process.once("SIGTERM", () => process.disconnect?.())
process.send?.({})
