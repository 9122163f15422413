/**
 * Scans a client's keys, for `flush` and `nodeSize`. It leaves out **nested prefixes**, such as another client's
 * `shop:staging:` within `shop:`. Such a client keeps a **marker**, a key that says that its prefix is in use.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { noMoreServers } from "../../client/commands/Command.ts"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import * as Ledger from "../../core/model/Ledger.ts"
import { holdsReceipts } from "../connection/ReceiptKeys.ts"
import type { Server } from "../servers/Server.ts"
import { markerInfix, markerValue, prefixMarkedBy } from "./NestedPrefixes.ts"
import type { CallEnvironment } from "./RedisCall.ts"
import { askWithDeadline } from "./ServerCall.ts"

/** One `SCAN` visits about this many keys, so that the server can serve other clients in between. */
const scanCount = "5000"

const isPage = Schema.is(Schema.Tuple([Schema.String, Schema.Array(Schema.String)]))

export interface Scanned {
  /** The keys that `onKeys` has returned. */
  readonly keys: ReadonlySet<string>
  /** The nested prefixes of which keys were left out. */
  readonly nested: ReadonlySet<string>
}

/** The markers that a scan has met, and the nested prefixes: those that are marked, and those that have entries. */
interface Seen {
  readonly markers: Set<string>
  readonly markedPrefixes: Set<string>
  readonly nested: Set<string>
}

/** Adds what these keys show to `seen`, and gives the keys of the client's own entries. */
const ownEntriesOf = Effect.fnUntraced(function* (env: CallEnvironment, keys: ReadonlyArray<string>, seen: Seen) {
  const { markedPrefixes, markers, nested } = seen
  for (const key of keys) {
    const prefix = prefixMarkedBy(key)
    if (prefix === undefined || markers.has(key)) continue
    // An entry's key may look like a marker, so the value decides.
    const [values] = yield* askWithDeadline(env, undefined, [["mget", key]])
    if (!Array.isArray(values) || values[0] !== markerValue) continue
    markers.add(key)
    if (prefix.length > env.prefix.length) markedPrefixes.add(prefix)
  }
  // The ledger, which records restarts and failovers, is no entry: without it, the next client would take an old
  // restart for a new one. The receipts, by which a server recognizes a repeated write, are no entries either.
  const [ledger, prefixes] = [`${env.prefix}${Ledger.key}`, [...markedPrefixes]]
  return keys.filter((key) => {
    if (markers.has(key) || holdsReceipts(key) || key.startsWith(ledger)) return false
    const prefix = prefixes.find((prefix) => key.startsWith(prefix))
    if (prefix !== undefined && !key.includes(Ledger.key)) nested.add(prefix)
    return prefix === undefined
  })
})

/**
 * Scans the keys of a server, and gives each page to `onKeys`, which returns the keys to collect in the result.
 * `filter` has further arguments for each `SCAN`. Each step has a deadline of its own, so no database is too large.
 * Before the first page, `onMarkers` gets the markers of the client's own prefix, so that a flush can remove them too.
 */
export const scan = Effect.fnUntraced(function* (
  env: CallEnvironment,
  server: Server,
  onKeys: (keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<string>, NoMoreServers>,
  filter: ReadonlyArray<string> = [],
  onMarkers?: (keys: ReadonlyArray<string>) => Effect.Effect<unknown, NoMoreServers>
): Effect.fn.Return<Scanned, NoMoreServers> {
  const { session } = server
  const allKeysPattern = `${env.prefix.replace(/[*?[\]\\^-]/g, "\\$&")}*`
  const scanned = { keys: new Set<string>(), nested: new Set<string>() }
  const seen = { markers: new Set<string>(), markedPrefixes: new Set<string>(), nested: scanned.nested }
  // The first round looks only for the markers of nested prefixes.
  for (const pattern of [`${allKeysPattern}${markerInfix}*`, allKeysPattern]) {
    let cursor = "0"
    do {
      const [page] = yield* askWithDeadline(env, server, [
        ["scan", cursor, "MATCH", pattern, "COUNT", scanCount, ...filter]
      ])
      // A restarted server has its keys in another order.
      if (server.session !== session) return yield* scan(env, server, onKeys, filter, onMarkers)
      if (!isPage(page)) {
        return yield* noMoreServers([
          { node: server.name, reason: "BadReply", detail: "the reply is not that of SCAN" }
        ])
      }
      const own = yield* ownEntriesOf(env, page[1], seen)
      if (pattern === allKeysPattern && own.length > 0) for (const key of yield* onKeys(own)) scanned.keys.add(key)
      cursor = page[0]
    } while (cursor !== "0")
    if (pattern !== allKeysPattern && onMarkers !== undefined)
      yield* onMarkers([...seen.markers].filter((key) => prefixMarkedBy(key) === env.prefix))
  }
  return scanned
})
