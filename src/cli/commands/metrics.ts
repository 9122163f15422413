/**
 * `ghostdb metrics`: shows the metrics that each node records at intervals. One such sample is called a row. GhostDB
 * has two kinds: **Watchdog** rows count requests and their outcomes, and **Snitch** rows measure the process's memory.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Probe from "../../client/operator/Probe.ts"
import * as Rates from "../../client/operator/Rates.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { SnitchMetrics, WatchdogMetrics } from "../../core/model/Metrics.ts"
import { allAnswered, type ConnectionOptions, withProbe } from "../connect/nodeClient.ts"
import { NoAnswer, UsageError } from "../terminal/exit.ts"
import { faultText } from "../terminal/faults.ts"
import {
  bytes,
  type Cell,
  type Column,
  count,
  escapeControls,
  type Paint,
  percent,
  print,
  printDrawn,
  printTable,
  rate,
  span,
  sparkline,
  stdoutPaint,
  table,
  toJson
} from "../terminal/output.ts"
import { exposition } from "./prometheus.ts"

const sparkWidth = 32

type Field<R> = Exclude<keyof R, "Timestamp">

const namesOf = <R>(fields: { readonly [name: string]: unknown }): ReadonlyArray<Field<R> & string> =>
  // The cast is safe, because these are the class's own fields, as its schema lists them.
  Object.keys(fields).filter((name) => name !== "Timestamp") as unknown as ReadonlyArray<Field<R> & string>

const snitchFields = namesOf<SnitchMetrics>(SnitchMetrics.fields)
const watchdogFields = namesOf<WatchdogMetrics>(WatchdogMetrics.fields)

/** The system metrics that only grow. */
const counters: ReadonlySet<string> = new Set(["TotalAlloc", "Lookups", "Mallocs", "Frees", "PauseTotalNs", "NumGC"])
/** The system metrics that are numbers of things, as opposed to bytes or times. */
const unitless: ReadonlySet<string> = new Set(["Lookups", "Mallocs", "Frees", "LiveObjects", "NumGC", "NumGoroutine"])

const timeText = (millis: number): string => {
  const time = new Date(millis)
  return Number.isNaN(time.getTime()) ? "unknown" : time.toISOString()
}

const snitchText = (field: string, value: number): string => {
  if (field === "LastGC") return value === 0 ? "never" : timeText(value / 1e6)
  if (field === "PauseTotalNs") return `${(value / 1e6).toFixed(1)} ms`
  return unitless.has(field) ? count(value) : bytes(value)
}

const columns: ReadonlyArray<Column> = [
  { title: "" },
  { title: "LAST", align: "right" },
  { title: "PER SECOND", align: "right" },
  { title: "TREND" }
]

const period = (rows: ReadonlyArray<Rates.Row>): string => {
  const [first, last] = [rows[0], rows.at(-1)]
  if (first === undefined || last === undefined) return "no rows yet"
  if (rows.length === 1) return `1 row, of ${last.Timestamp}`
  const length = Rates.between(first, last)
  return `${rows.length} rows, to ${last.Timestamp}${Number.isNaN(length) ? "" : `, over ${span(length)}`}`
}

/** A sparkline needs far more rows than it has characters, since a server may record several within one second. */
const recent = <R>(rows: ReadonlyArray<R>): ReadonlyArray<R> => rows.slice(-32 * sparkWidth)

const watchdogRows = (rows: ReadonlyArray<WatchdogMetrics>): ReadonlyArray<ReadonlyArray<Cell>> =>
  watchdogFields
    .filter((field) => rows.some((row) => row[field] !== 0))
    .map((field) => {
      const speeds = Rates.rates(recent(rows), (row) => row[field])
      return [
        `  ${field}`,
        count(rows.at(-1)?.[field]),
        rate(speeds.at(-1)),
        { text: sparkline(speeds, sparkWidth), style: "cyan" }
      ]
    })

const snitchRows = (rows: ReadonlyArray<SnitchMetrics>): ReadonlyArray<ReadonlyArray<Cell>> =>
  snitchFields
    .filter((field) => rows.some((row) => row[field] !== 0))
    .map((field) => {
      const speeds = counters.has(field) ? Rates.rates(recent(rows), (row) => row[field]) : []
      const trend = counters.has(field)
        ? sparkline(speeds, sparkWidth)
        : sparkline(
            recent(rows).map((row) => row[field]),
            sparkWidth,
            { from: "least" }
          )
      const speed = speeds.at(-1)
      return [
        `  ${field}`,
        snitchText(field, rows.at(-1)?.[field] ?? 0),
        speed === undefined || Number.isNaN(speed) ? "" : snitchText(field, Math.round(speed)),
        { text: trend, style: "cyan" }
      ]
    })

const block = (node: string, { snitch, watchdog }: Rows, paint: Paint): string =>
  [
    paint("bold", escapeControls(node)),
    ...table(
      columns,
      [
        ["Watchdog", "", "", { text: period(watchdog), style: "dim" }],
        ...watchdogRows(watchdog),
        ["Snitch", "", "", { text: period(snitch), style: "dim" }],
        ...snitchRows(snitch)
      ],
      paint
    )
  ].join("\n")

const lastColumns: ReadonlyArray<Column> = [
  { title: "NODE" },
  ...["ROW OF", "REQUESTS", "REQ/S", "HIT", "HEAP", "SYSTEM", "ENTRIES"].map((title) => ({
    title,
    align: "right" as const
  }))
]

const lastRow = (node: string, { entries, snitch, watchdog }: Rows, now: number): ReadonlyArray<Cell> => {
  const age = Rates.age(snitch.length > 0 ? snitch : watchdog, now)
  const application = watchdog.at(-1)
  return [
    node,
    Number.isNaN(age) ? "-" : `${span(age)} ago`,
    count(application === undefined ? undefined : Rates.requests(application)),
    rate(Rates.rates(watchdog, Rates.requests).at(-1)),
    percent(Rates.hitRate(watchdog)),
    bytes(snitch.at(-1)?.HeapAlloc),
    bytes(snitch.at(-1)?.Sys),
    count(entries)
  ]
}

interface Rows {
  readonly snitch: ReadonlyArray<SnitchMetrics>
  readonly watchdog: ReadonlyArray<WatchdogMetrics>
  readonly entries: number | undefined
}

const rowsOf = (probe: Probe.Probe, node: string) =>
  Effect.flatMap(probe.ping(node), ({ dialect }) =>
    Effect.all(
      {
        snitch: probe.snitchMetrics(node, dialect),
        watchdog: probe.watchdogMetrics(node, dialect),
        entries: Effect.map(
          Effect.orElseSucceed(probe.nodeSize(node, dialect), () => Option.none<number>()),
          Option.getOrUndefined
        )
      },
      { concurrency: "unbounded" }
    )
  )

export interface MetricsOptions {
  readonly connection: ConnectionOptions
  readonly json: boolean
  /** Whether to show only the latest row, in one line for each node. */
  readonly last: boolean
  /** The addresses of the nodes to show, separated by commas or line feeds. Without it, all nodes are shown. */
  readonly node: Option.Option<string>
  readonly prometheus: boolean
}

const failureText = (node: string, fault: Fault): string =>
  fault.reason === "BadReply" || fault.reason === "ReplyTooLarge" ? `${node} (${faultText(fault)})` : node

const selectedNodes = Effect.fnUntraced(function* (nodes: ReadonlyArray<string>, node: Option.Option<string>) {
  if (Option.isNone(node)) return nodes
  const wanted = node.value.split(/[,\n]/).map((one) => one.trim())
  const unknownNode = wanted.find((one) => !nodes.includes(one))
  return unknownNode === undefined
    ? wanted
    : yield* new UsageError({ message: `--node ${unknownNode}: it is not among the nodes` })
})

export const metrics = ({ connection, json, last, node, prometheus }: MetricsOptions) =>
  withProbe(connection, (probe, watched) =>
    Effect.gen(function* () {
      if (json && prometheus) return yield* new UsageError({ message: "--json and --prometheus exclude each other" })
      const nodes = yield* selectedNodes(watched.nodes, node)
      const answers = yield* Effect.forEach(
        nodes,
        (node) =>
          Effect.match(rowsOf(probe, node), {
            onFailure: (fault) => ({ node, rows: undefined, silent: [failureText(node, fault)] }),
            onSuccess: (rows) => ({ node, rows, silent: [] })
          }),
        { concurrency: "unbounded" }
      )
      const silent = answers.flatMap((answer) => answer.silent)
      const known = answers.flatMap(({ node, rows }) => (rows === undefined ? [] : [{ node, rows }]))
      const now = yield* Clock.currentTimeMillis
      const paint = yield* stdoutPaint
      if (prometheus) yield* print(exposition(answers))
      else if (known.length === 0)
        return yield* new NoAnswer({ message: `none of ${nodes.length} nodes answers: ${silent.join(", ")}` })
      else if (json) {
        const ofKind = <R>(data: (rows: Rows) => ReadonlyArray<R>) =>
          known.map(({ node, rows }) => ({ node, data: last ? data(rows).slice(-1) : data(rows) }))
        yield* print(toJson({ snitch: ofKind(({ snitch }) => snitch), watchdog: ofKind(({ watchdog }) => watchdog) }))
      } else if (last)
        yield* printTable(
          lastColumns,
          known.map(({ node, rows }) => lastRow(node, rows, now))
        )
      else yield* printDrawn([known.map(({ node, rows }) => block(node, rows, paint)).join("\n\n")])
      yield* allAnswered(silent, nodes.length)
    })
  )
