/**
 * `ghostdb stores`: the statistics that running programs report for their stores, with the reasons for misses and for
 * loads that stored nothing.
 */
import * as Effect from "effect/Effect"
import * as StatsReports from "../../cache/stats/StatsReports.ts"
import { GhostDB } from "../../GhostDB.ts"
import { type CacheOptions, underPrefix, withClient } from "../connect/client.ts"
import { glossary, loadParts, type Part, readParts } from "../reports/reasons.ts"
import type { StoreSummary } from "../reports/StoreSummary.ts"
import { noReports, summarize } from "../reports/sumReports.ts"
import { NegativeAnswer, UsageError } from "../terminal/exit.ts"
import {
  type Column,
  count,
  milliseconds,
  painter,
  percent,
  print,
  printNote,
  printTable,
  table,
  toJson
} from "../terminal/output.ts"
import { storeExposition } from "./prometheus.ts"

const columns: ReadonlyArray<Column> = [
  { title: "STORE" },
  ...["HIT RATE", "HITS", "MISSES", "LOADS", "RELOADS", "SAME", "SAVED", "AUDITED", "OUTDATED"].map((title) => ({
    title,
    align: "right" as const
  })),
  { title: "CONCLUSION" }
]

const rowOf = (one: StoreSummary): ReadonlyArray<string> => [
  one.store,
  percent(one.hitRate ?? Number.NaN),
  ...[one.hits, one.misses, one.loads, one.reloads, one.unchanged].map(count),
  milliseconds(one.savedMillis),
  ...[one.audited, one.outdated].map(count),
  one.conclusion
]

const listed = (parts: ReadonlyArray<Part>): string =>
  parts.map((part) => `${part.name} ${count(part.count)} (${percent(part.share)})`).join(", ")

const outcomesOf = (one: StoreSummary): ReadonlyArray<ReadonlyArray<string>> =>
  Object.entries({
    reads: listed(readParts(one)),
    loads: listed(loadParts(one)),
    invalidations: one.unchangedAfterInvalidation ? `value unchanged ${count(one.unchangedAfterInvalidation)}` : "",
    audits: one.failedAudits > 0 ? `failed ${count(one.failedAudits)}` : ""
  })
    .filter(([, outcomes]) => outcomes !== "")
    .map((row) => [one.store, ...row])

/** Further tables go to standard error, because scripts expect exactly one row for each store on standard output. */
const printMore = (titles: ReadonlyArray<string>, rows: ReadonlyArray<ReadonlyArray<string>>) => {
  const columns = titles.map((title) => ({ title }))
  return rows.length === 0 ? Effect.void : printNote(["", ...table(columns, rows, painter(false))].join("\n"))
}

const meanings = (of: string, parts: ReadonlyArray<Part>) =>
  glossary(parts).map(({ meaning, name }) => [of, name, meaning])

export const stores = Effect.fnUntraced(function* (options: {
  readonly connection: CacheOptions
  readonly json: boolean
  readonly prometheus: boolean
}) {
  const { connection, json, prometheus } = options
  if (json && prometheus) return yield* new UsageError({ message: "--json and --prometheus exclude each other" })
  const reports = yield* withClient(connection, Effect.flatMap(GhostDB, StatsReports.read))
  if (prometheus) return yield* print(storeExposition(reports))
  const all = summarize(reports)
  if (json) return yield* print(toJson({ stores: all }))
  if (reports.length === 0) return yield* new NegativeAnswer({ message: noReports(yield* underPrefix(connection)) })
  yield* printTable(columns, all.map(rowOf))
  yield* printNote("\nSAVED is the load time that hits have avoided. It leaves out what hits, misses and writes cost.")
  yield* printMore(["STORE", "OF", "OUTCOMES"], all.flatMap(outcomesOf))
  yield* printMore(
    ["OF", "OUTCOME", "MEANING"],
    [...meanings("reads", all.flatMap(readParts)), ...meanings("loads", all.flatMap(loadParts))]
  )
})
