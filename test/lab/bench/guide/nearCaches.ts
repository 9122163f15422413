/** The tables of a request with each kind of near cache, and of what a consistent one saves and costs. */
import { Array as Arr, Effect } from "effect"
import { consistentRows, type Row, requestRow } from "../calls/rows.ts"
import { table } from "../report.ts"
import { comparison, driftHeadings, driftsOf, ratioOf, serversOf, shown, type Tables, tripsOf } from "./cells.ts"
import { type Contender, figureOf, type Measured, measure, measureRow, type Options, type Result } from "./measure.ts"
import { type Database, onNode, onRedis } from "./places.ts"

/** The process's CPU time with one caller, and with 64. */
const figures = ["alone", "micros"] as const

/** The comparison with another checkout has the CPU time with 64 callers, and this adds that with one. */
const alone = { "CPU, 1 caller": () => "alone" as const }

/** This package's set-ups for a request, by their labels. */
const nearCaches = [
  ["no near cache", undefined],
  ["a near cache", "eventual"],
  ["a consistent one, `together`", "consistent"]
] as const

export const ofRequest = Effect.fnUntraced(function* ({ places }: Database, options: Options) {
  const checkouts = [options.own, ...Arr.fromNullishOr(options.against)]
  const contenders = nearCaches.flatMap(([label, nearCache]) =>
    checkouts.map(
      (from, at): Contender => ({
        name: at === 0 ? label : `${label}: the other checkout`,
        from,
        calls: { row: { ...requestRow, nearCache }, reader: "effect-ghostdb" }
      })
    )
  )
  const [queries, ...cached] = yield* measure(
    [{ name: "no cache", from: options.own, calls: { row: requestRow, reader: "no cache" } }, ...contenders],
    places,
    { ...options, isAlsoAlone: true }
  )
  const measured = Arr.chunksOf(cached, checkouts.length).map(
    ([own, other]): Measured => ({
      row: { ...requestRow, label: `${requestRow.label}: ${own.name}` },
      own,
      other,
      beside: []
    })
  )
  const headings = ["round trips", "µs, 1 caller", "÷ no cache", "µs, 64 callers", "PostgreSQL µs", "Redis µs"]
  const cellsOf = (result: Result) => [
    result.name,
    tripsOf(result),
    shown(figureOf(result, "alone")),
    ratioOf(result, queries, "alone"),
    shown(figureOf(result, "micros")),
    ...serversOf(result)
  ]
  const ofPage = table([[requestRow.label, ...headings], ...[queries, ...measured.map(({ own }) => own)].map(cellsOf)])
  const ofAll = table([
    ["five reads, by each process", ...headings, ...driftHeadings],
    ...[queries, ...cached].map((result) => [...cellsOf(result), ...driftsOf(result)])
  ])
  return { ofPage, more: [ofAll, ...comparison(measured, alone)] } satisfies Tables
})

const headings = ["round trips", "CPU, 1 caller", "CPU, 64 callers"]

const lineOf = (label: string, one: Result, other: Result) => [
  label,
  `${tripsOf(one)} ÷ ${tripsOf(other)}`,
  ...figures.map((figure) => ratioOf(one, other, figure))
]

export const ofConsistent = Effect.fnUntraced(function* (options: Options) {
  const ofPage = [["consistent ÷ no near cache", ...headings]]
  const ofWrites = [["consistent ÷ an eventual near cache", ...headings]]
  const measured: Array<Measured> = []
  for (const isOnNode of [false, true]) {
    for (const row of consistentRows) {
      const label = `${isOnNode ? "a node" : "Redis"}: ${row.label}`
      const callsOf = (nearCache: Row["nearCache"]) =>
        ({ row: { ...row, label, isOnNode, nearCache }, library: "effect-ghostdb" }) as const
      // Any near cache hears of its own process's writes, so a default one shows what `consistent` adds to that.
      const others = row.call === "write" ? [undefined, "eventual" as const] : [undefined]
      const one = yield* measureRow(
        callsOf("consistent"),
        others.map((nearCache) => [nearCache ?? "none", callsOf(nearCache)] as const),
        isOnNode ? onNode(options.own) : onRedis,
        { ...options, isAlsoAlone: true }
      )
      const [none, usual] = one.beside
      measured.push(one)
      ofPage.push(lineOf(label, one.own, none!))
      if (usual !== undefined) ofWrites.push(lineOf(label, one.own, usual))
    }
  }
  return { ofPage: table(ofPage), more: [table(ofWrites), ...comparison(measured, alone)] } satisfies Tables
})
