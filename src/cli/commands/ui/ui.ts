/** `ghostdb ui`: the cache in a browser. */

import { readFileSync } from "node:fs"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import * as Reports from "../../../cache/stats/Reports.ts"
import type { GhostDBService } from "../../../core/model/GhostDBService.ts"
import { GhostDB } from "../../../GhostDB.ts"
import { isLoopback } from "../../../server/NodeServer.ts"
import { type CacheOptions, redisUrlsOf, refuseRedisOptions, underPrefix, withRedis } from "../../connect/client.ts"
import { configuredNodes, withCluster } from "../../connect/nodeClient.ts"
import { locateOnRedis } from "../../entries/InspectEntry.ts"
import { noReports, summarize } from "../../reports/sumReports.ts"
import { signal, UsageError } from "../../terminal/exit.ts"
import { print, printNote } from "../../terminal/output.ts"
import * as Entries from "./entries.ts"
import * as Nodes from "./nodes.ts"
import type { Source } from "./PageSource.ts"
import * as Server from "./server.ts"
import type { Stores, StreamStart } from "./wire.ts"

/** The options of `ghostdb ui`. */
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
  Effect.match(Reports.read(db), {
    onFailure: () => ({ stores: [], note: "The numbers cannot be read: no server answers.", isUnread: true }),
    onSuccess: (reports) => ({
      stores: summarize(reports),
      note:
        reports.length === 0 ? `${noReports(where)}.` : "Summed over the processes that report, each since its start.",
      isUnread: false
    })
  })

const refused: Server.PageHandler = () => new UsageError({ message: "writing needs ghostdb ui --write" })

const serve = Effect.fnUntraced(function* (options: UiOptions, source: Source) {
  const db = yield* GhostDB
  const where = yield* underPrefix(options.connection)
  const started: StreamStart = { source: source.name, hasNodes: source.hasNodes, writes: options.write }
  const stores = yield* Effect.cachedWithTTL(readStores(db, where), options.interval)
  const server = yield* Server.serve({
    host: options.host,
    port: options.port,
    page: yield* readPage,
    handlers: {
      ...source.handlers,
      ...Record.map(Entries.writers(db, { underPrefix: where, hasOtherRing: source.hasOtherRing }), (writer) =>
        options.write ? writer : refused
      ),
      stores: () => stores,
      lookup: Entries.lookup(db, source.find)
    },
    greeting: () => Server.event("started", started) + source.greeting()
  })
  if (!isLoopback(options.host)) {
    yield* printNote(
      `warning: other machines can reach this page, without encryption: whoever has its address may view${options.write ? " and change" : ""} all data`
    )
  }
  yield* print(server.url)
  yield* printNote("open it in a browser; Ctrl-C ends it")
  return yield* source.follow(server)
}, Effect.scoped)

const redisSource = Effect.fnUntraced(function* (connection: CacheOptions) {
  const db = yield* GhostDB
  const where = yield* underPrefix(connection)
  const source: Source = {
    name: `${(yield* configuredNodes).join(", ")}${where}`,
    hasNodes: false,
    hasOtherRing: () => false,
    find: (key) =>
      Effect.zipWith(db.get(key), locateOnRedis(db, key), (stored, { keptFor, server = "Redis" }) => ({
        stored,
        keptFor,
        where: `on ${server}${where}.`
      })),
    handlers: {},
    greeting: () => "",
    follow: () => Effect.never
  }
  return source
})

/** `ghostdb ui` */
export const ui = Effect.fnUntraced(
  function* (options: UiOptions) {
    const { connection, interval } = options
    const store = redisUrlsOf(connection)
    const serving = Effect.flatMap((source: Source) => serve(options, source))
    if (store !== undefined) return yield* withRedis(connection, store, serving(redisSource(connection)))
    yield* refuseRedisOptions(connection)
    yield* withCluster(connection, { interval }, (monitor, probe, listed, role) =>
      serving(Nodes.make(options, monitor, probe, listed, role))
    )
  },
  Effect.raceFirst(signal),
  Effect.flatMap(() => printNote("ended"))
)
