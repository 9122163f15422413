/** The numbers of one store over all processes. */
import type { ReportedStore } from "../../cache/stats/StatsReports.ts"

export interface StoreSummary extends ReportedStore {
  /** The share of `hits` among `hits` and `misses`, from 0 to 1; null before the first lookup. */
  readonly hitRate: number | null
  readonly processes: number
  /** A sentence that interprets the numbers and names a remedy. It is empty if nothing follows from them. */
  readonly conclusion: string
}
