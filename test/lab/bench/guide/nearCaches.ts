/** The guide's tables of a request with each kind of near cache, and of what a consistent one saves and costs. */
import { Effect } from "effect"
import { consistentRows, type Reader, type Row, requestRow } from "../calls/rows.js"
import { table } from "../report.js"
import { ratioOf, serversOf, shown, type Tables, tripsOf } from "./cells.js"
import { type Contender, figureOf, measure, type Options, type Result } from "./measure.js"
import { type Database, onNode, onRedis } from "./places.js"

/** As in the table of reads, the time is better spent on generations than on rounds. */
const withFewerRounds = (options: Options): Options => ({
  ...options,
  rounds: Math.ceil(options.rounds / 2),
  isAlsoAlone: true
})

/** The process's CPU time with one caller, and with 64. */
const figures = ["alone", "micros"] as const

export const ofRequest = Effect.fnUntraced(function* ({ places }: Database, options: Options) {
  const contender = (name: string, reader: Reader, nearCache?: Row["nearCache"]): Contender => ({
    name,
    from: options.own,
    calls: { row: { ...requestRow, nearCache }, reader }
  })
  const results = yield* measure(
    [
      contender("no cache", "no cache"),
      contender("no near cache", "effect-ghostdb"),
      contender("a near cache", "effect-ghostdb", "default"),
      contender("a consistent one, `together`", "effect-ghostdb", "consistent"),
      contender("bentocache with its bus", "bentocache", "default")
    ],
    places,
    withFewerRounds(options)
  )
  const ofPage = table([
    [requestRow.label, "round trips", "µs, 1 caller", "µs, 64 callers", "PostgreSQL µs", "Redis µs"],
    ...results.map((result) => [
      result.name,
      tripsOf(result),
      ...figures.map((figure) => shown(figureOf(result, figure))),
      ...serversOf(result)
    ])
  ])
  return { ofPage, more: [] } satisfies Tables
})

const headings = ["round trips", "CPU, 1 caller", "CPU, 64 callers"]

const lineOf = (label: string, one: Result, other: Result) => [
  label,
  `${tripsOf(one)} ÷ ${tripsOf(other)}`,
  ...figures.map((figure) => ratioOf(one, other, figure))
]

export const ofConsistent = Effect.fnUntraced(function* (options: Options) {
  const ofPage = [["consistent ÷ no near cache", ...headings]]
  const ofWrites = [["consistent ÷ a default near cache", ...headings]]
  for (const isOnNode of [false, true]) {
    for (const row of consistentRows) {
      const contender = (nearCache: Row["nearCache"]): Contender => ({
        name: nearCache ?? "none",
        from: options.own,
        calls: { row: { ...row, isOnNode, nearCache }, library: "effect-ghostdb" }
      })
      // Any near cache hears of its own process's writes, so a default one shows what `consistent` adds to that.
      const [consistent, none, usual] = yield* measure(
        [contender("consistent"), contender(undefined), ...(row.call === "write" ? [contender("default")] : [])],
        isOnNode ? onNode(options.own) : onRedis,
        withFewerRounds(options)
      )
      const label = `${isOnNode ? "a node" : "Redis"}: ${row.label}`
      ofPage.push(lineOf(label, consistent, none!))
      if (usual !== undefined) ofWrites.push(lineOf(label, consistent, usual))
    }
  }
  return { ofPage: table(ofPage), more: [table(ofWrites)] } satisfies Tables
})
