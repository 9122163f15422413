/** The summary line at the top of the page of `ghostdb ui`. Pure. */
import type { NodesState, RecentGets, RedisState, Stores } from "../wire.ts"
import { count, period, share } from "./format.ts"

const hitRateOf = (stores: Stores["stores"]): string => {
  const hits = stores.reduce((sum, store) => sum + store.hits, 0)
  const lookups = stores.reduce((sum, store) => sum + store.misses, hits)
  return lookups === 0 ? "" : `${share(hits / lookups)} of the stores' lookups hit`
}

export const summaryOnRedis = ({ silent }: RedisState, { isUnread, stores }: Stores): string => {
  if (silent.length > 0) return `Redis does not answer at ${silent.join(", ")}`
  return isUnread ? "Redis answers pings, but the last read has failed" : hitRateOf(stores) || "Redis answers"
}

const hitRateOfNodes = (gets: RecentGets, now: number): string => {
  const hits = gets.nodes.reduce((sum, node) => sum + node.hits, 0)
  const all = gets.nodes.reduce((sum, node) => sum + node.misses, hits)
  if (all === 0) return `no gets ${period(gets, now)}`
  const found = `${share(hits / all)} of ${count(all)} get${all === 1 ? "" : "s"} found an entry`
  return `${found} ${period(gets, now)}, reads of tags included`
}

/**
 * The summary line for a cache on nodes. It begins with the stores' hit rate if programs report one, since that is what
 * programs see. The nodes' own hit rate differs: it includes entries that a store treats as expired or invalidated, and
 * the reads of tags. `stores` is undefined until it is known whether any program reports.
 */
export const summary = (
  { entries, gets, live, nodes, placement, requestsPerSecond, time }: NodesState,
  stores: Stores["stores"] | undefined
): string => {
  const ofStores = hitRateOf(stores ?? [])
  return [
    ofStores,
    `${live} of ${nodes.length} live`,
    `${count(entries)} ${entries === 1 ? "entry" : "entries"}`,
    requestsPerSecond === null
      ? ""
      : `${count(requestsPerSecond)} request${count(requestsPerSecond) === "1" ? "" : "s"} a second`,
    stores === undefined || ofStores !== "" || gets === null ? "" : hitRateOfNodes(gets, time),
    placement === "ring" ? "" : placement
  ]
    .filter((text) => text !== "")
    .join(" · ")
}
