/** The guide's table of a whole service. */
import { Effect } from "effect"
import { shown } from "../guide/cells.js"
import type { Database } from "../guide/places.js"
import { table } from "../report.js"
import { seed } from "./data.js"
import type { Figures } from "./figures.js"
import { measure, type Options, type Result } from "./measure.js"
import { isShort, type Mix } from "./plan.js"

interface Measured {
  readonly mix: Mix
  readonly results: ReadonlyArray<Result>
}

/** The figures that are divided by those without a cache, with their headings and units. */
const columns: ReadonlyArray<readonly [keyof Figures, heading: string, unit: string]> = [
  ["median", "median", " ms"],
  ["mean", "mean", " ms"],
  ["p99", "p99", " ms"],
  ["write", "a write", " ms"],
  ["process", "process CPU", " ms"],
  ["postgres", "PostgreSQL CPU", " ms"],
  ["rate", "requests a second", ""]
]

const labelOf = ({ callers, delay, writes }: Mix) => `${writes} %, ${delay} ms, ${callers}`

/** The line without a cache has the figures themselves, and the lines beneath it have ratios to them. */
const linesOf = ({ mix, results }: Measured) =>
  results.map(({ contender, figures, wrong }, at) => [
    contender.label,
    labelOf(mix),
    ...columns.map(([figure, , unit]) =>
      at === 0 ? shown(figures[figure]) + unit : (figures[figure] / results[0]!.figures[figure]).toFixed(2)
    ),
    `${figures.redis.toFixed(2)} ms`,
    figures.misses.toFixed(2),
    String(wrong.length)
  ])

const tableOf = (mixes: ReadonlyArray<Measured>) =>
  table([
    [
      "a whole service",
      "writes, delay, callers",
      ...columns.map(([, heading]) => heading),
      "Redis CPU",
      "misses",
      "wrong"
    ],
    ...mixes.flatMap(linesOf)
  ])

/** Only the other libraries may give wrong responses. Without a cache, a wrong one is a request that has failed. */
const faultsOf = ({ mix, results }: Measured) =>
  results.flatMap(({ contender: { cache, label }, wrong: [first] }) =>
    first === undefined || cache === "ioredis" || cache === "bentocache"
      ? []
      : [`${label} (${labelOf(mix)}) gave a wrong response to ${first.method} ${first.path}`]
  )

/** `ofRun` has all mixes of the run, and `ofPage` those of the short form, without another checkout. */
export const make = Effect.fnUntraced(function* ({ placesWith }: Database, options: Options) {
  const measured = yield* measure(yield* placesWith("clubs", seed), options)
  const own = measured.map(({ mix, results }) => ({ mix, results: results.filter((one) => !one.contender.isOfOther) }))
  const ofPage = tableOf(own.filter(({ mix }) => isShort(mix)))
  return { ofPage, ofRun: tableOf(measured), faults: measured.flatMap(faultsOf) }
})
