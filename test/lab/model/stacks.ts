/** What a client's stores are given: the client, behind its near caches and wrappers. */
import { Context, Duration, Effect, Layer, Option, type Scope } from "effect"
import type { GhostDBService } from "effect-ghostdb"
import type { Caller } from "./History.ts"
import { type ClientPlan, isConsistent, type LayerPlan, type Program } from "./Program.ts"
import type { Cache, Code } from "./Servers.ts"

/** The tenant of a fiber. */
export class Tenant extends Context.Service<Tenant, number>()("model/Tenant") {}

const layersOf = ({ tenants }: Program, { layers }: ClientPlan): ReadonlyArray<LayerPlan> => {
  if (tenants === undefined) return layers.filter((layer) => layer !== "rename")
  return layers.includes("rename") ? layers : [...layers, "rename"]
}

export const callerOf = (program: Program, plan: ClientPlan, client: number, tenant: number): Caller => ({
  client,
  tenant,
  failsOpen: plan.failOpen === true || plan.layers.includes("failOpen"),
  isPerRequest: plan.isPerRequest === true,
  isWrapped: program.tenants !== undefined || plan.layers.includes("count"),
  nearCaches: plan.layers.filter((layer) => typeof layer === "object"),
  isConsistent: isConsistent(plan)
})

/** A wrapper as the guide shows it: it spreads the client, and runs an effect before each command. */
const wrapped = (db: GhostDBService, name: (key: string) => Effect.Effect<string>): GhostDBService => ({
  ...db,
  get: (key) => Effect.flatMap(name(key), (key) => db.get(key)),
  put: (key, value, ttl) => Effect.flatMap(name(key), (key) => db.put(key, value, ttl)),
  add: (key, value, ttl) => Effect.flatMap(name(key), (key) => db.add(key, value, ttl)),
  delete: (key) => Effect.flatMap(name(key), (key) => db.delete(key))
})

const ofFiber = (key: string) =>
  Effect.map(Effect.serviceOption(Tenant), (tenant) => `tenant-${Option.getOrElse(tenant, () => "unknown")}:${key}`)

/** Builds a client and its layers. The result has the service of each tenant. */
export const build = (
  program: Program,
  plan: ClientPlan,
  code: Code,
  cache: Cache
): Effect.Effect<ReadonlyArray<GhostDBService>, unknown, Scope.Scope> => {
  const { GhostDB, NearCache } = code
  const over = (
    db: GhostDBService,
    layer: LayerPlan
  ): Effect.Effect<ReadonlyArray<GhostDBService>, unknown, Scope.Scope> => {
    if (layer === "count") return Effect.succeed([wrapped(db, (key) => Effect.sync(() => key))])
    if (layer === "failOpen")
      return Effect.provideService(GhostDB.failOpen(Effect.map(GhostDB, (open) => [open])), GhostDB, db)
    if (layer === "rename") {
      if (program.tenants === "by fiber") return Effect.succeed([wrapped(db, ofFiber)])
      return Effect.succeed([0, 1].map((tenant) => wrapped(db, (key) => Effect.succeed(`tenant-${tenant}:${key}`))))
    }
    const consistent = layer.listens && layer.consistent
    // In half of the programs, a consistent near cache takes its client's channel. The others name one.
    const hasClientChannel = consistent && program.seed % 2 === 0
    const near = NearCache.layer({
      capacity: layer.isTiny ? (program.hasManyTags ? 13 : 2) : 100,
      ttl: Duration.millis(layer.ttl),
      absenceTtl: layer.absenceTtl === undefined ? undefined : Duration.millis(layer.absenceTtl),
      shareValues: layer.shareValues,
      ...(!consistent && { consistent: false }),
      invalidations: hasClientChannel ? undefined : layer.listens && cache.invalidations(code)
    })
    return Effect.map(Effect.provideService(Layer.build(near), GhostDB, db), (context) => [
      Context.get(context, GhostDB)
    ])
  }
  return Effect.gen(function* () {
    let all: ReadonlyArray<GhostDBService> = [yield* cache.client(code, plan)]
    for (const layer of layersOf(program, plan)) all = (yield* Effect.forEach(all, (db) => over(db, layer))).flat()
    return all
  })
}
