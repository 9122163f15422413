/**
 * Compares the bytes that requests and single calls allocate with those of the previous release:
 * `npm run lab -- bytes`. It fails if a line has risen by more than 3 %, unless `rises.ts` allows that.
 * A line in `gains.ts` is held to its lower ratio.
 *
 *   --against DIR   compares with that built checkout instead, without the records. `.` shows how well the bytes repeat
 *   --only PART     `service`, `paths` or `calls`
 */
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect } from "effect"
import * as Postgres from "../../../support/postgres.ts"
import { folderOf, previous } from "../../../support/releasedCode.ts"
import { buildPackage, root, staged } from "../builds.ts"
import { onPostgres } from "../guide/places.ts"
import { grouped, table } from "../report.ts"
import { progress } from "../service/measure.ts"
import * as Calls from "./calls.ts"
import { gains } from "./gains.ts"
import * as Paths from "./paths.ts"
import { rises } from "./rises.ts"
import * as Service from "./service.ts"
import { faultsOf, limitOf } from "./verdict.ts"

const { values: args } = parseArgs({
  options: { against: { type: "string" }, only: { type: "string" } }
})
const parts = Object.entries({ service: Service.measure, paths: Paths.measure, calls: Calls.measure }).filter(
  ([name]) => name === (args.only ?? name)
)

const fail = (message: string) => {
  process.exitCode = 1
  return Console.error(message)
}

const listed = (counts: ReadonlyArray<number>) => counts.map((count) => count.toFixed(1)).join(", ")

const linesOf = Effect.fnUntraced(function* (folder: string) {
  yield* buildPackage
  const [own, other] = [yield* staged(root), yield* staged(folder)]
  const database = yield* onPostgres
  const lines = yield* Effect.forEach(parts, ([name, measure]) =>
    Effect.andThen(progress(name), Effect.scoped(measure(database, own, other)))
  )
  return lines.flat()
}, Effect.scoped)

const main = Effect.gen(function* () {
  if (parts.length === 0) return yield* fail("--only is service, paths or calls")
  if (!Postgres.isInstalled) return yield* fail("the comparison needs PostgreSQL")
  const measured = yield* linesOf(folderOf(args.against ?? previous))
  const lines = args.against === undefined ? measured.map((line) => ({ ...line, gain: gains[line.label] })) : measured

  // A run of some lines cannot tell whether a record names one of the others.
  const isWhole = args.only === undefined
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
      ...lines.map(({ counts, label, other, own }, at) => [
        label,
        grouped(own),
        grouped(other),
        (own / other).toFixed(3),
        String(limitOf(lines[at]!, recorded, previous)),
        counts === undefined ? "" : `${listed(counts[0])} (${listed(counts[1])})`
      ])
    ])
  )
  const faults = faultsOf(lines, recorded, previous)
  if (faults.length > 0) yield* fail(`\n${faults.join("\n")}\nRises are recorded in test/lab/bench/bytes/rises.ts.`)
}).pipe(Effect.scoped)

NodeRuntime.runMain(main)
