/** The table of what `Outbox.driver` adds to a plain read. */
import { Array as Arr, Effect } from "effect"
import { scriptIn } from "../builds.ts"
import type { Task } from "../calls/driverReader.ts"
import { type DriverRow, driverRows } from "../calls/rows.ts"
import { script } from "../processes.ts"
import { median, table } from "../report.ts"
import { shown, type Tables } from "./cells.ts"
import type { Options } from "./measure.ts"
import type { Database } from "./places.ts"

/** For each round of new processes, the CPU microseconds of a bare read, and of one through each checkout's hook. */
const generation = Effect.fnUntraced(function* (row: DriverRow, { places }: Database, options: Options) {
  const { against, millis, own, rounds, warmUpMillis } = options
  const running = yield* Effect.forEach([own, own, ...Arr.fromNullishOr(against)], (from, at) =>
    Effect.gen(function* () {
      const task: Task = { row, place: (yield* places).place, isBare: at === 0, millis, warmUpMillis: 2 * warmUpMillis }
      return yield* script(scriptIn(from, "calls/driverReader"), [JSON.stringify(task)])
    })
  )
  yield* Effect.forEach(running, ({ receive }) => receive)
  const round = Effect.forEach(running, ({ ask }) => Effect.map(ask("round"), Number))
  return yield* Effect.replicateEffect(round, rounds)
}, Effect.scoped)

export const make = Effect.fnUntraced(function* (database: Database, options: Options) {
  const measured = yield* Effect.forEach(driverRows, (row) =>
    Effect.map(Effect.replicateEffect(generation(row, database, options), options.generations), (all) => ({
      label: row.label,
      rounds: all.flat()
    }))
  )
  const tableOf = (heading: string, at: number) =>
    table([
      [heading, "bare CPU µs", "wrapped ÷ bare"],
      ...measured.map(({ label, rounds }) => [
        label,
        shown(median(rounds.map(([bare]) => bare!))),
        shown(median(rounds.map((round) => round[at]! / round[0]!)))
      ])
    ])
  const more = options.against === undefined ? [] : [tableOf("a plain read, by the other checkout", 2)]
  return { ofPage: tableOf("a plain read", 1), more } satisfies Tables
})
