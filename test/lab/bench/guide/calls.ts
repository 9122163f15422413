/** The table of the calls that applications make, beside other libraries. */
import { Effect } from "effect"
import { fixedHeap } from "../calls/heap.ts"
import { others, rows, serverRows } from "../calls/rows.ts"
import { table } from "../report.ts"
import { besideOf, comparison, ratioOf, shown, type Tables, tripsOf } from "./cells.ts"
import { type Contender, figureOf, measure, measureRow, type Options } from "./measure.ts"
import { onNode, onRedis } from "./places.ts"

export const make = Effect.fnUntraced(function* (options: Options) {
  const measured = yield* Effect.forEach(rows, (row) => {
    const libraries = row.beside.map((library) => [library, { row, library }] as const)
    return measureRow({ row, library: "effect-ghostdb" }, libraries, onRedis, options)
  })
  const ofPage = table([
    ["call", "round trips", "CPU µs", ...others.map((column) => `÷ ${column}`)],
    ...measured.map((one) => [
      one.row.label,
      tripsOf(one.own),
      shown(figureOf(one.own, "micros")),
      ...others.map((column) => besideOf(one, column))
    ])
  ])
  return { ofPage, more: comparison(measured) } satisfies Tables
})

/** The table of the calls that cost their server much. A node runs from this checkout, also beside another one. */
export const ofServers = Effect.fnUntraced(function* (options: Options) {
  const measured = yield* Effect.forEach(serverRows, (row) =>
    measureRow({ row, library: "effect-ghostdb" }, [], row.isOnNode ? onNode(options.own) : onRedis, options)
  )
  const ofPage = table([
    ["call and server", "round trips", "CPU µs", "server's CPU µs"],
    ...measured.map(({ own, row }) => [
      row.label,
      tripsOf(own),
      shown(figureOf(own, "micros")),
      shown(figureOf(own, "redis"))
    ])
  ])
  return { ofPage, more: comparison(measured, { "server's CPU": () => "redis" }) } satisfies Tables
})

/** A table of the plain hits: their CPU time with Effect's schema compiler, divided by that without. */
export const ofCompiler = Effect.fnUntraced(function* (options: Options) {
  const nodeArgs = [...fixedHeap, "--import", import.meta.resolve("effect/schema/SchemaJITCompiler/enable")]
  const lines = [["call", "with the compiler ÷ without"]]
  for (const row of rows) {
    if ((row.call !== "hit" && row.call !== "near") || row.hasTags || row.sharesValues) continue
    const without: Contender = { name: "without", from: options.own, calls: { row, library: "effect-ghostdb" } }
    const [compiled, plain] = yield* measure([{ ...without, name: "with", nodeArgs }, without], onRedis, options)
    lines.push([row.label, ratioOf(compiled, plain!)])
  }
  return table(lines)
})
