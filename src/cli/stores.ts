/** The numbers of each store over all processes, and what to conclude from them. Pure. */
import type { Report } from "../cache/stats/Reports.js"
import type { AuditStats, StoreStats } from "../cache/stats/StoreStats.js"

export interface StoreSummary extends StoreStats, AuditStats {
  /** The share of lookups that hit, from 0 to 1; null before the first lookup. */
  readonly hitRate: number | null
  readonly processes: number
  readonly conclusion: string
}

/** The fewest lookups or reloads from which a conclusion is drawn. */
const enough = 20

/** The typical time of a cache lookup over a network, in milliseconds. */
const lookupMillis = 1

/** One sentence of advice from a store's numbers. It repeats none of them, since the table shows them beside it. */
export const conclusionOf = ({
  hits,
  loadMillis,
  loads,
  misses,
  outdated,
  reloads,
  unchanged
}: StoreStats & AuditStats): string => {
  const lookups = hits + misses
  if (outdated > 0) return 'An invalidation is missing: search the logs for "GhostDB audit"'
  if (reloads >= enough && unchanged >= 0.9 * reloads) {
    return "Reloads hardly ever found a new value: a longer TTL would do"
  }
  if (reloads >= enough && unchanged <= 0.1 * reloads) {
    return "Reloads hardly ever found the same value: if old ones matter, shorten the TTL or use tags"
  }
  if (lookups < enough) return "Too few lookups to tell"
  if (hits < misses) return "Most lookups missed: few keys are asked for again while they are cached"
  if (loads >= enough && loadMillis < lookupMillis * loads)
    return "A load is as fast as a lookup: the cache saves little time"
  return "Most lookups hit: the cache does its job"
}

/** In the order of their names. */
export const summarize = (reports: ReadonlyArray<Report>): ReadonlyArray<StoreSummary> => {
  const all = reports.flatMap(({ stores }) => stores)
  return [...new Set(all.map(({ store }) => store))].sort().map((store) => {
    const own = all.filter((one) => one.store === store)
    const sum = (name: Exclude<keyof StoreStats, "store"> | keyof AuditStats) =>
      own.reduce((sum, one) => sum + one[name], 0)
    const sums = {
      store,
      hits: sum("hits"),
      misses: sum("misses"),
      loads: sum("loads"),
      loadMillis: sum("loadMillis"),
      savedMillis: sum("savedMillis"),
      reloads: sum("reloads"),
      unchanged: sum("unchanged"),
      audited: sum("audited"),
      outdated: sum("outdated")
    }
    const hitRate = sums.hits + sums.misses === 0 ? null : sums.hits / (sums.hits + sums.misses)
    return { ...sums, hitRate, processes: own.length, conclusion: conclusionOf(sums) }
  })
}

export const noReports = "No process reports its stores: add Stats.layer() to your program's layers"
