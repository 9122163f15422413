/** Finds out where a key is stored, on nodes or on Redis. */
import * as Effect from "effect/Effect"
import { type Located, locate } from "../../client/operator/Locate.ts"
import type { Connections } from "../../client/transport/Transport.ts"
import { GhostDB } from "../../GhostDB.ts"
import { type CacheOptions, redisUrlsOf, refuseRedisOptions, withRedis } from "../connect/client.ts"
import { ringOf, topologyNow, withConnections } from "../connect/nodeClient.ts"
import { locateOnRedis } from "./InspectEntry.ts"
import { type Route, routeOf } from "./Route.ts"

/**
 * Where a key is stored. On Redis, `server` says where, and `node` is null. `standsInFor` is the dead owner of the key
 * if `node` serves the key in its place.
 */
export interface KeyLocation extends Located {
  readonly node: string | null
  readonly replicated: boolean
  readonly standsInFor: string | null
}

export type FindLocation = (key: string) => Effect.Effect<KeyLocation, never, GhostDB>

/**
 * Asks a key's node how long it keeps the key. A node that serves in the place of a dead owner (`absent`) is not asked,
 * since it holds the entry under another key.
 */
export const locateOn = (connections: Connections, { absent, node }: Route, key: string): Effect.Effect<Located> =>
  absent.length === 0 ? locate(connections, node, key) : Effect.succeed({})

const onRedis: FindLocation = (key) =>
  Effect.map(
    GhostDB.use((db) => locateOnRedis(db, key)),
    (found) => ({ ...found, node: null, replicated: false, standsInFor: null })
  )

export const withLocator = Effect.fnUntraced(function* <A, E, R>(
  connection: CacheOptions,
  use: (findLocation: FindLocation) => Effect.Effect<A, E, R | GhostDB>
) {
  const store = redisUrlsOf(connection)
  if (store !== undefined) return yield* withRedis(connection, store, use(onRedis))
  yield* refuseRedisOptions(connection)
  return yield* withConnections(connection, (connections, nodes) =>
    use(
      Effect.fnUntraced(function* (key) {
        const route = routeOf(yield* topologyNow, ringOf(connection, nodes), key)
        const { absent, node, replicated } = route
        return { node, replicated, standsInFor: absent[0]?.node ?? null, ...(yield* locateOn(connections, route, key)) }
      })
    )
  )
})
