/** The table of cached queries on declared tables, beside the query itself and other libraries. */
import { Effect } from "effect"
import { delay } from "../calls/roundTrips.ts"
import { readRows } from "../calls/rows.ts"
import { table } from "../report.ts"
import { besideOf, comparison, driftHeadings, driftsOf, serversOf, shown, type Tables, tripsOf } from "./cells.ts"
import { figureOf, type Measured, measureRow, type Options, type Result } from "./measure.ts"
import type { Database } from "./places.ts"

const headings = [
  "Redis trips",
  "ms",
  `ms, +${delay} a trip`,
  "µs, 1 caller",
  "µs, 64 callers",
  "PostgreSQL µs",
  "Redis µs"
]

const cellsOf = (result: Result) => [
  tripsOf(result),
  ...(["latency", "delayed", "alone", "micros"] as const).map((figure) => shown(figureOf(result, figure))),
  ...serversOf(result)
]

const libraries = ["ioredis", "bentocache"]

/** The query itself has a line of its own, above its hit. */
const linesOfPage = (measured: Measured) => {
  const { beside, own, row } = measured
  const query = beside.find(({ name }) => name === "no cache")
  return [
    ...(query === undefined ? [] : [[row.label.replace(/^hit/, "query"), ...cellsOf(query)]]),
    [row.label, ...cellsOf(own), ...libraries.map((library) => besideOf(measured, library))]
  ]
}

export const make = Effect.fnUntraced(function* ({ places }: Database, options: Options) {
  const measured = yield* Effect.forEach(readRows, (row) => {
    const beside = row.beside.map((reader) => [reader, { row, reader }] as const)
    return measureRow({ row, reader: "effect-ghostdb" }, beside, places, { ...options, isAlsoAlone: true })
  })
  const ofAll = table([
    ["read, by each library", ...headings, ...driftHeadings],
    ...measured.flatMap(({ beside, other, own, row }) =>
      [own, ...(other === undefined ? [] : [other]), ...beside].map((one) => [
        `${row.label}: ${one.name}`,
        ...cellsOf(one),
        ...driftsOf(one)
      ])
    )
  ])
  const compared = comparison(measured, {
    "CPU, 1 caller": () => "alone",
    latency: () => "latency",
    "delayed latency": () => "delayed",
    "PostgreSQL CPU": ({ call }) => (call === "reload" ? "postgres" : undefined),
    "Redis CPU": ({ call }) => (call === "near" ? undefined : "redis")
  })
  const ofPage = table([
    ["read", ...headings, ...libraries.map((name) => `÷ ${name}`)],
    ...measured.flatMap(linesOfPage)
  ])
  return { ofPage, more: [ofAll, ...compared] } satisfies Tables
})
