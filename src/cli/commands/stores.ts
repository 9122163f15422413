/** `ghostdb stores`: the numbers that programs report of their stores. */
import * as Effect from "effect/Effect"
import * as Reports from "../../cache/stats/Reports.js"
import { GhostDB } from "../../GhostDB.js"
import { type CacheOptions, withClient } from "../client.js"
import { NegativeAnswer, UsageError } from "../exit.js"
import { noReports, summarize } from "../stores.js"
import { type Column, count, milliseconds, percent, print, printTable, toJson } from "../terminal/output.js"
import { storeExposition } from "./prometheus.js"

const columns: ReadonlyArray<Column> = [
  { title: "STORE" },
  ...["HIT RATE", "HITS", "MISSES", "LOADS", "RELOADS", "SAME", "SAVED", "AUDITED", "OUTDATED"].map((title) => ({
    title,
    align: "right" as const
  })),
  { title: "CONCLUSION" }
]

/** `ghostdb stores` */
export const stores = Effect.fnUntraced(function* (options: {
  readonly connection: CacheOptions
  readonly json: boolean
  readonly prometheus: boolean
}) {
  const { connection, json, prometheus } = options
  if (json && prometheus) return yield* new UsageError({ message: "--json and --prometheus exclude each other" })
  const reports = yield* withClient(connection, Effect.flatMap(GhostDB, Reports.read))
  if (prometheus) return yield* print(storeExposition(reports))
  if (json) return yield* print(toJson({ stores: summarize(reports) }))
  if (reports.length === 0) return yield* new NegativeAnswer({ message: noReports })
  const rows = summarize(reports).map(
    ({ audited, conclusion, hitRate, hits, loads, misses, outdated, reloads, savedMillis, store, unchanged }) => [
      store,
      percent(hitRate ?? Number.NaN),
      ...[hits, misses, loads, reloads, unchanged].map(count),
      milliseconds(savedMillis),
      ...[audited, outdated].map(count),
      conclusion
    ]
  )
  yield* printTable(columns, rows)
})
