/**
 * Compares the bytes that requests and single calls allocate with those of the previous release, in both editions:
 * `npm run lab -- bytes`. It fails if a line has risen by more than 3 %, unless `rises.ts` allows that.
 *
 *   --against DIR   compares with that checkout instead, without the recorded rises. `.` shows how well the bytes repeat
 *   --only PART     `service`, `paths` or `calls`
 *   --effect N      one edition, 3 or 4
 */
import { resolve } from "node:path"
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect } from "effect"
import * as Postgres from "../../../support/postgres.ts"
import { previous } from "../../../support/releasedCode.ts"
import { compiled, installPackages, root } from "../compile.ts"
import { onPostgres } from "../guide/places.ts"
import { grouped, table } from "../report.ts"
import { progress } from "../service/measure.ts"
import * as Calls from "./calls.ts"
import * as Paths from "./paths.ts"
import { checkOut } from "./release.ts"
import { rises } from "./rises.ts"
import * as Service from "./service.ts"
import { faultsOf, limitOf } from "./verdict.ts"

const { values: args } = parseArgs({
  options: { against: { type: "string" }, only: { type: "string" }, effect: { type: "string" } }
})
const parts = Object.entries({ service: Service.measure, paths: Paths.measure, calls: Calls.measure }).filter(
  ([name]) => name === (args.only ?? name)
)
const editions = ([4, 3] as const).filter((effect) => args.effect === undefined || args.effect === String(effect))

const fail = (message: string) => {
  process.exitCode = 1
  return Console.error(message)
}

const listed = (counts: ReadonlyArray<number>) => counts.map((count) => count.toFixed(1)).join(", ")

const linesOf = Effect.fnUntraced(function* (effect: 3 | 4, checkout: string) {
  const prepared = (checkout: string) =>
    Effect.tap(compiled(checkout, effect), (directory) => (effect === 4 ? installPackages(directory) : Effect.void))
  const [own, other] = [yield* prepared(root), yield* prepared(checkout)]
  const database = yield* onPostgres
  const lines = yield* Effect.forEach(parts, ([name, measure]) =>
    Effect.andThen(progress(`${name}, on Effect ${effect}`), Effect.scoped(measure(database, own, other)))
  )
  return lines.flat().map((line) => ({ ...line, label: `Effect ${effect}, ${line.label}` }))
}, Effect.scoped)

const main = Effect.gen(function* () {
  if (parts.length === 0) return yield* fail("--only is service, paths or calls")
  if (editions.length === 0) return yield* fail("--effect is 3 or 4")
  if (!Postgres.isInstalled) return yield* fail("the comparison needs PostgreSQL")
  const checkout = args.against === undefined ? yield* checkOut : resolve(args.against)
  const lines = (yield* Effect.forEach(editions, (effect) => linesOf(effect, checkout))).flat()

  // A run of some lines cannot tell whether a record names one of the others.
  const isWhole = args.only === undefined && args.effect === undefined
  const recorded =
    args.against === undefined ? rises.filter(({ line }) => isWhole || lines.some(({ label }) => label === line)) : []
  yield* Console.log(
    table([
      [
        "bytes",
        "this checkout",
        args.against === undefined ? previous : "the other",
        "ratio",
        "limit",
        "fibers, scopes, timers"
      ],
      ...lines.map(({ counts, label, other, own }) => [
        label,
        grouped(own),
        ...(other === undefined
          ? ["", "", ""]
          : [grouped(other), (own / other).toFixed(3), String(limitOf(label, recorded, previous))]),
        counts === undefined ? "" : listed(counts[0]) + (counts[1] === undefined ? "" : ` (${listed(counts[1])})`)
      ])
    ])
  )
  const faults = faultsOf(lines, recorded, previous)
  if (faults.length > 0) yield* fail(`\n${faults.join("\n")}\nRises are recorded in test/lab/bench/bytes/rises.ts.`)
}).pipe(Effect.scoped)

NodeRuntime.runMain(main)
