/** The numbers of one store over all processes. */
import type { AuditStats, StoreStats } from "../../cache/stats/StoreStats.ts"

export interface StoreSummary extends StoreStats, AuditStats {
  /** The share of `hits` among `hits` and `misses`, from 0 to 1; null before the first lookup. */
  readonly hitRate: number | null
  readonly processes: number
  /**
   * The hits of reads that load nothing, such as `get`. This, `getMisses` and `failedAudits` are null if no process
   * reports them.
   */
  readonly getHits: number | null
  readonly getMisses: number | null
  readonly failedAudits: number | null
  readonly missReasons: Readonly<Record<string, number>>
  readonly notStored: Readonly<Record<string, number>>
  /** COMPAT(0.4.0, data): The misses and loads of the processes that report no reasons. */
  readonly unexplained: { readonly misses: number; readonly loads: number }
  /** A sentence that interprets the numbers and names a remedy. It is empty if nothing follows from them. */
  readonly conclusion: string
}
