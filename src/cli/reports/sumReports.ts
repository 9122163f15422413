/** Sums the processes' reports for each store. Pure. */
import type { Report, ReportedStore } from "../../cache/stats/StatsReports.ts"
import { conclusionOf } from "./conclusion.ts"
import type { StoreSummary } from "./StoreSummary.ts"

const byReason = (all: ReadonlyArray<Readonly<Record<string, number>>>): Record<string, number> => {
  const sums = new Map<string, number>()
  for (const [reason, count] of all.flatMap((counts) => Object.entries(counts))) {
    sums.set(reason, (sums.get(reason) ?? 0) + count)
  }
  return Object.fromEntries(sums)
}

const summaryOf = (store: string, own: ReadonlyArray<ReportedStore>): StoreSummary => {
  const sum = (name: Exclude<keyof ReportedStore, "store" | "missReasons" | "notStored">) =>
    own.reduce((sum, one) => sum + (one[name] ?? 0), 0)
  const [hits, misses] = [sum("hits"), sum("misses")]
  const numbers = {
    store,
    hits,
    misses,
    loads: sum("loads"),
    loadMillis: sum("loadMillis"),
    savedMillis: sum("savedMillis"),
    reloads: sum("reloads"),
    unchanged: sum("unchanged"),
    unchangedAfterInvalidation: sum("unchangedAfterInvalidation") || undefined,
    audited: sum("audited"),
    outdated: sum("outdated"),
    hitRate: hits + misses === 0 ? null : hits / (hits + misses),
    processes: own.length,
    getHits: sum("getHits"),
    getMisses: sum("getMisses"),
    failedAudits: sum("failedAudits"),
    missReasons: byReason(own.map(({ missReasons }) => missReasons)),
    notStored: byReason(own.map(({ notStored }) => notStored))
  }
  return { ...numbers, conclusion: conclusionOf(numbers) }
}

export const summarize = (reports: ReadonlyArray<Report>): ReadonlyArray<StoreSummary> => {
  const all = reports.flatMap(({ stores }) => stores)
  return [...new Set(all.map(({ store }) => store))].sort().map((store) =>
    summaryOf(
      store,
      all.filter((one) => one.store === store)
    )
  )
}

/** `where` is empty, or names the key prefix on Redis. */
export const noReports = (where: string): string =>
  `No process reports its stores${where}: add Stats.layer() to your program's layers`
