/**
 * The version under which a query's results are shared with other processes. In memory, a query uses only the results
 * of its own definition. Processes cannot compare functions, so on the servers of `layerShared`, two queries count as
 * the same if they have the same name and `version`, or else the same name and layer's `release`. A query with neither,
 * or with a duplicate name, keeps its results in the process, and warns.
 */
import type * as Effect from "effect/Effect"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import { shown } from "../../core/model/shown.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import type { AnyCall } from "./QueryCall.ts"

/** The version of a query's entries on the servers. It is undefined if its results stay in this process. */
export const of = ({ cache, query }: AnyCall): string | undefined => {
  if (cache.servers === undefined || query.isLocal || query.sameName.count > 1) return undefined
  return query.version ?? (cache.release === undefined ? undefined : `release ${cache.release}`)
}

/** For the names with several definitions, the first of those that has loaded in a layer. */
const firstLoaders = ClientContext.slot(() => new Lru<string, object>(1000))

const noRelease =
  "GhostDB PgCache: results stay in this process, because nothing tells whether other processes have the same functions; give PgCache.layerShared the option release, such as a commit's id, or give each query a version"

const redefined = (name: string) =>
  `GhostDB PgCache: the query ${shown(name)} is defined more than once, and its definitions share no results, so one that is made for each request never hits; define it once, with all that it depends on as arguments, or give each definition its own name`

/** Called before a load. Warns once if the query shares no results, for lack of a version or by a duplicate name. */
export const warning = ({ cache, query }: AnyCall): Effect.Effect<void> | undefined => {
  const { context, release, servers } = cache
  const wouldShare = servers !== undefined && !query.isLocal
  if (wouldShare && (query.version ?? release) === undefined && query.sameName.count === 1)
    return warnOnce(context, noRelease, query.name)
  if (query.sameName.count === 1) return undefined
  // Tests define a query anew for each layer, and lose no hits by that. So a layer that shares nothing warns only when
  // a second definition loads in it.
  const first = firstLoaders(context).use(query.name) ?? query.id
  firstLoaders(context).set(query.name, first)
  return wouldShare || first !== query.id ? warnOnce(context, redefined(query.name)) : undefined
}
