/** The data for the page of `ghostdb ui` if the cache is on Redis: its prefix, and which masters answer. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { GhostDB } from "../../../GhostDB.ts"
import { type CacheOptions, underPrefix } from "../../connect/client.ts"
import { configuredNodes } from "../../connect/nodeClient.ts"
import { locateOnRedis } from "../../entries/InspectEntry.ts"
import type { Source } from "./PageSource.ts"
import * as Server from "./server.ts"
import type { RedisState } from "./wire.ts"

/** All open pages share the pings of the masters. */
export const make = Effect.fnUntraced(function* (options: {
  readonly connection: CacheOptions
  readonly interval: Duration.Duration
}) {
  const db = yield* GhostDB
  const prefix = yield* underPrefix(options.connection)
  let latest = ""
  const ping = Effect.zipWith(db.ping, configuredNodes, (answering, masters) => {
    const state: RedisState = { silent: masters.filter((master) => !answering.includes(master)) }
    latest = Server.event("masters", state)
  })
  yield* Effect.forkScoped(Effect.repeat(ping, Schedule.spaced(options.interval)))
  const source: Source = {
    name: `${(yield* configuredNodes).join(", ")}${prefix}`,
    hasNodes: false,
    db,
    reader: Effect.succeed(db),
    locationOf: (db, key) =>
      Effect.map(locateOnRedis(db, key), ({ keptFor, server = "Redis" }) => ({
        node: server,
        replicated: false,
        absent: [],
        keptFor,
        where: `on ${server}${prefix}.`
      })),
    kind: Effect.succeed("redis"),
    hasOtherRing: Effect.succeed(false),
    handlers: {},
    events: Effect.sync(() => latest)
  }
  return source
})
