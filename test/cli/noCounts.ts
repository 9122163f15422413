import type { ReportedStore } from "../../src/cache/stats/StatsReports.ts"

/** The numbers of a store that nobody has used. */
export const noCounts: Omit<ReportedStore, "store"> = {
  hits: 0,
  misses: 0,
  loads: 0,
  loadMillis: 0,
  savedMillis: 0,
  reloads: 0,
  unchanged: 0,
  audited: 0,
  outdated: 0,
  getHits: 0,
  getMisses: 0,
  failedAudits: 0,
  missReasons: {},
  notStored: {}
}
