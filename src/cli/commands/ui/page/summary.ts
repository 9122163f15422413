/** The line at the top of the page. Pure. */
import type { Snapshot } from "../../../reports/MonitorSnapshot.ts"
import type { Stores } from "../wire.ts"
import { count, share } from "./format.ts"

const hitRateOf = (stores: Stores["stores"]): string => {
  const hits = stores.reduce((sum, store) => sum + store.hits, 0)
  const lookups = stores.reduce((sum, store) => sum + store.misses, hits)
  return lookups === 0 ? "" : `${share(hits / lookups)} of the stores' lookups hit`
}

export const summaryOnRedis = ({ isUnread, stores }: Stores): string =>
  isUnread ? "Redis does not answer" : hitRateOf(stores) || "Redis answers"

/**
 * The summary line for a cache on nodes. It begins with the stores' hit rate if programs report one, since that is what
 * programs see. The nodes' own hit rate differs: it includes entries that a store treats as expired or invalidated, and
 * the reads of tags. `stores` is undefined until it is known whether any program reports.
 */
export const summary = (
  { entries, hitRate, live, nodes, placement, requestsPerSecond }: Snapshot,
  stores: Stores["stores"] | undefined
): string => {
  const ofStores = hitRateOf(stores ?? [])
  return [
    ofStores,
    `${live} of ${nodes.length} live`,
    `${count(entries)} entries`,
    requestsPerSecond === null ? "" : `${count(requestsPerSecond)} requests a second`,
    stores === undefined || ofStores !== "" || hitRate === null ? "" : `${share(hitRate)} of gets found an entry`,
    placement === "ring" ? "" : placement
  ]
    .filter((text) => text !== "")
    .join(" · ")
}
