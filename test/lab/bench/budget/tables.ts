/** The tables of what an application on Drizzle spends on a transaction, on a lone hit, and while it is idle. */
import { Array as Arr, Effect } from "effect"
import { scriptIn } from "../builds.ts"
import { fixedHeap } from "../calls/heap.ts"
import { shown, type Tables } from "../guide/cells.ts"
import { turnsOf } from "../guide/measure.ts"
import type { Database } from "../guide/places.ts"
import { script } from "../processes.ts"
import { median, table } from "../report.ts"
import { ownBuild } from "../service/plan.ts"
import type { Counts, Shares } from "./inspection.ts"
import type { Message, Round, Task } from "./process.ts"

export interface Options {
  /** The staged builds, by their names. */
  readonly builds: ReadonlyMap<string, string>
  readonly rounds: number
  /** How many calls of each row come before the first round. */
  readonly warmUp: number
  /** The program of Bun, if the processes run on it. */
  readonly bun: string | undefined
}

interface Row extends Round {
  readonly label: string
}

const busyRows: ReadonlyArray<Row> = [
  ...(["undeclared", "declared"] as const).flatMap((work) => [
    { label: `transaction, ${work} table`, work, callers: 1, count: 100 },
    { label: `transaction, ${work} table, 8 callers`, work, callers: 8, count: 200 }
  ]),
  { label: "a lone confirmed hit", work: "read", callers: 1, count: 500 }
]

const idleRow: Row = { label: "an idle second", work: "idle", callers: 0, count: 1 }

const rows = [...busyRows, idleRow]

const start = Effect.fnUntraced(function* (name: string, from: string, task: Task, bun: string | undefined) {
  const nodeArgs = bun === undefined ? fixedHeap : []
  const { ask, receive } = yield* script(scriptIn(from, "budget/process"), [JSON.stringify(task)], nodeArgs, bun)
  yield* receive
  const run = <Answer>(type: Message["type"], round: Round) =>
    Effect.map(ask({ ...round, type } satisfies Message), (answer) => answer as Answer)
  /** The CPU microseconds of a call in each round of a row. */
  const micros = new Map(rows.map((row) => [row, Arr.empty<number>()]))
  const time = (row: Row) => Effect.map(run<number>("time", row), (all) => micros.get(row)!.push(all / row.count))
  return { name, micros, run, time }
})

type Running = Effect.Success<ReturnType<typeof start>>

const timesOf = (uncached: Running, { micros, name }: Running) =>
  table([
    [name === ownBuild ? "on Drizzle" : `on Drizzle, by ${name}`, "CPU µs, no cache", "CPU µs", "÷ no cache"],
    ...rows.map((row) => {
      const [own, plain] = [micros.get(row)!, uncached.micros.get(row)!]
      const ratio = row === idleRow ? "" : median(Arr.zipWith(own, plain, (a, b) => a / b)).toFixed(2)
      return [row.label, shown(median(plain)), shown(median(own)), ratio]
    })
  ])

/** The table of what one process makes for each call, and of whose code takes its time. */
const partsOf = Effect.fnUntraced(function* ({ name, run }: Running) {
  // Counting discards the optimized code, so it comes last.
  const allShares = yield* Effect.forEach(rows, (row) => run<Shares>("shares", { ...row, count: 2 * row.count }))
  const allCounts = yield* Effect.forEach(rows, (row) => run<Counts>("counts", row))
  const counted = ["fibers", "scopes", "timers", "statements"] as const
  const owners = ["package", "effect", "libraries", "runtime"] as const
  return table([
    [
      name === ownBuild ? "the parts" : `the parts, ${name}`,
      ...counted,
      "this package",
      "Effect",
      "libraries",
      "Node.js"
    ],
    ...rows.map(({ count, label }, at) => [
      label,
      ...counted.map((what) => (allCounts[at]![what] / count).toFixed(1)),
      ...owners.map((owner) => `${Math.round(100 * allShares[at]![owner])} %`)
    ])
  ])
})

export const make = Effect.fnUntraced(function* ({ places }: Database, { builds, bun, rounds, warmUp }: Options) {
  const started = (name: string, from: string, isCached: boolean) =>
    Effect.flatMap(places, ({ place }) => start(name, from, { place, isCached }, bun))
  const uncached = yield* started("no cache", builds.get(ownBuild)!, false)
  const cached = yield* Effect.forEach(builds, ([name, from]) => started(name, from, true))
  const all = [uncached, ...cached]
  const atOnce = { concurrency: "unbounded" } as const

  for (const row of busyRows) {
    // A hit runs little code, which V8 optimizes only after many more calls.
    const count = row.work === "read" ? 5 * warmUp : warmUp
    yield* Effect.forEach(all, ({ run }) => run("time", { ...row, count }), atOnce)
  }
  for (const row of busyRows) yield* Effect.forEach(turnsOf(all, rounds), ({ time }) => time(row))
  yield* Effect.forEach(all, ({ time }) => Effect.replicateEffect(time(idleRow), rounds), atOnce)

  const own = cached.find(({ name }) => name === ownBuild)!
  const others = cached.filter((one) => one !== own).map((one) => timesOf(uncached, one))
  const parts = bun === undefined ? yield* Effect.forEach(all, partsOf) : []
  return { ofPage: timesOf(uncached, own), more: [...others, ...parts] } satisfies Tables
}, Effect.scoped)
