/**
 * A process of the drill: a service on a taught set-up, whose requests come from its parent. It has no handler for
 * uncaught errors, so whatever would end a user's process ends it too.
 */
import { inspect } from "node:util"
import { Effect, type Layer, ManagedRuntime, Metric, Schema } from "effect"
import { ClientMetrics, GhostDB, NearCache, Ring } from "effect-ghostdb"
import { mostQueries, unwrittenHit } from "./probes.ts"

interface Taught {
  readonly Live: Layer.Layer<GhostDB | NearCache, unknown>
  readonly migrate: Effect.Effect<unknown, unknown>
  readonly read: (org: number) => Effect.Effect<number, unknown, GhostDB>
  readonly write: (org: number) => Effect.Effect<unknown, unknown>
  readonly query: (text: string) => Effect.Effect<unknown, unknown>
}

export type Route = keyof ReturnType<typeof routesOf>

export interface Request<R extends string = Route> {
  readonly id: number
  readonly route: R
  readonly key: number
}

export type Answer = { readonly value: number } | { readonly error: string }

/** A store of large values, which the taught reads lack. */
const Line = Schema.Struct({ id: Schema.Number, title: Schema.String, labels: Schema.Array(Schema.String) })
const reports = GhostDB.store("report", Schema.Array(Line), { key: Schema.Number, ttl: "1 hour" })

/** Long texts take little time for their size, so they fill the memory well before the near cache's `ttl` frees it. */
const reportOf = (key: number) =>
  Array.from({ length: 50 }, (_, id) => ({ id, title: `${key} ${id} `.padEnd(8000, "tea "), labels: [`${key}`] }))

const routesOf = ({ query, read, write }: Taught) => ({
  read,
  write: (org: number) => Effect.as(write(org), 1),
  report: (key: number) => {
    const load = Effect.sync(() => reportOf(key))
    return Effect.map(reports.getOrElse(key, load), (lines) => lines.length)
  },
  readArchive: () => Effect.as(query("select from archive"), 1),
  unwrittenHit: () => unwrittenHit,
  mostQueries: () => mostQueries,
  loads: () => Effect.map(GhostDB.storeStats, (stores) => stores.reduce((sum, { loads }) => sum + loads, 0)),
  outages: () => Effect.map(Metric.value(ClientMetrics.outages), ({ count }) => count),
  nodes: () => Effect.map(GhostDB.ring, (ring) => Ring.nodes(ring).length),
  deadNodes: () => Effect.map(Metric.value(ClientMetrics.nodes("dead")), ({ count }) => count),
  nearHits: () => Effect.flatMap(NearCache, (near) => Effect.map(near.stats, ({ hits }) => hits)),
  nearBytes: () => Effect.flatMap(NearCache, (near) => near.bytes)
})

/** Migrates, serves until SIGTERM, and then closes the layer. The process must end by itself after that. */
export const serve = async (taught: Taught): Promise<void> => {
  await Effect.runPromise(taught.migrate)
  const runtime = ManagedRuntime.make(taught.Live)
  await runtime.runPromise(Effect.void)
  const routes = routesOf(taught)
  process.on("message", async ({ id, key, route }: Request) => {
    const handler: Effect.Effect<number, unknown, GhostDB | NearCache> = routes[route](key)
    const answer: Answer = await runtime.runPromise(NearCache.together(handler)).then(
      (value) => ({ value }),
      (error) => ({ error: inspect(error) })
    )
    process.send?.({ id, ...answer })
  })
  process.once("disconnect", () => void runtime.dispose())
  process.once("SIGTERM", () => process.disconnect?.())
  process.send?.({})
}
