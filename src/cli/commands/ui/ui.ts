/** `ghostdb ui`: the cache in a browser. */

import { readFileSync } from "node:fs"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import * as StatsReports from "../../../cache/stats/StatsReports.ts"
import type { GhostDBService } from "../../../core/model/GhostDBService.ts"
import { isLoopback } from "../../../server/NodeServer.ts"
import { type CacheOptions, redisUrlsOf, refuseRedisOptions, underPrefix, withRedis } from "../../connect/client.ts"
import { withCluster } from "../../connect/nodeClient.ts"
import { noReports, summarize } from "../../reports/sumReports.ts"
import { signal, UsageError } from "../../terminal/exit.ts"
import { print, printNote } from "../../terminal/output.ts"
import * as Entries from "./entryHandlers.ts"
import * as Nodes from "./nodeSource.ts"
import type { Source } from "./PageSource.ts"
import * as Redis from "./redisSource.ts"
import * as Server from "./server.ts"
import type { Stores, StreamStart } from "./wire.ts"

export interface UiOptions {
  readonly connection: CacheOptions
  readonly host: string
  readonly interval: Duration.Duration
  readonly port: number
  /** Whether the page may change and invalidate entries. */
  readonly write: boolean
}

/** The page, which the build puts next to this module. */
const readPage = Effect.try({
  try: () => readFileSync(new URL("./ui.html", import.meta.url), "utf8"),
  catch: () => new UsageError({ message: "the page has not been built: run npm run build" })
})

const readStores = (db: GhostDBService, where: string): Effect.Effect<Stores> =>
  Effect.match(StatsReports.read(db), {
    onFailure: () => ({
      stores: [],
      note: "The numbers cannot be read: their server does not answer.",
      isUnread: true
    }),
    onSuccess: (reports) => ({
      stores: summarize(reports),
      note:
        reports.length === 0 ? `${noReports(where)}.` : "Summed over the processes that report, each since its start.",
      isUnread: false
    })
  })

const refused: Server.PageHandler = () => new UsageError({ message: "writing needs ghostdb ui --write" })

/** A page polls as often as the servers are polled, but within these limits, in milliseconds. */
const pollEvery = { min: 250, max: 1000 }

const serve = Effect.fnUntraced(function* (options: UiOptions, source: Source) {
  const where = yield* underPrefix(options.connection)
  const started: StreamStart = { source: source.name, hasNodes: source.hasNodes, writes: options.write }
  const stores = yield* Effect.cachedWithTTL(readStores(source.db, where), options.interval)
  const url = yield* Server.serve({
    host: options.host,
    port: options.port,
    page: yield* readPage,
    handlers: {
      ...source.handlers,
      ...Record.map(Entries.writers(source, where), (writer) => (options.write ? writer : refused)),
      stores: () => stores,
      lookup: Entries.lookup(source)
    },
    events: Effect.map(source.events, (events) => Server.event("started", started) + events),
    pollEvery: Math.round(Math.min(Math.max(Duration.toMillis(options.interval), pollEvery.min), pollEvery.max))
  })
  if (!isLoopback(options.host)) {
    yield* printNote(
      `warning: other machines can reach this page, without encryption: whoever has its address may view${options.write ? " and change" : ""} all data`
    )
  }
  yield* print(url)
  yield* printNote("open it in a browser; Ctrl-C ends it")
  return yield* Effect.never
})

export const ui = Effect.fnUntraced(
  function* (options: UiOptions) {
    const { connection, interval } = options
    const store = redisUrlsOf(connection)
    const serving = <R>(source: Effect.Effect<Source, never, R>) =>
      Effect.scoped(Effect.flatMap(source, (source) => serve(options, source)))
    if (store !== undefined) return yield* withRedis(connection, store, serving(Redis.make(options)))
    yield* refuseRedisOptions(connection)
    return yield* withCluster(connection, { interval }, (cluster) => serving(Nodes.make(options, cluster)))
  },
  Effect.raceFirst(signal),
  Effect.flatMap(() => printNote("ended"))
)
