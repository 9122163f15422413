/** The table of what writes and idle processes cost PostgreSQL. V8 has no part in that, so it has no generations. */
import { Array as Arr, Effect } from "effect"
import { scriptIn } from "../builds.ts"
import { type WriteRow, writeRows } from "../calls/rows.ts"
import type { Task } from "../calls/writer.ts"
import { script } from "../processes.ts"
import { median, table } from "../report.ts"
import { shown, type Tables } from "./cells.ts"
import type { Options } from "./measure.ts"
import type { Database } from "./places.ts"

/** A pause follows each write, so that no two share a query, and work that a write has put off is counted. */
const pause = "30 millis"

const writesOfRound = 5

/** With the usual nine rounds, an idle process is watched for ten seconds, in which it checks the catalog twice. */
const idleMillisOfRound = 10_000 / 9

const start = Effect.fnUntraced(function* ({ places }: Database, from: string, task: Omit<Task, "place">) {
  const { meter, place } = yield* places
  const process = yield* script(scriptIn(from, "calls/writer"), [JSON.stringify({ ...task, place } satisfies Task)])
  return { meter, process, samples: Arr.empty<number>() }
})

/** The round trips to both servers until a write returns. It takes the median, since the layer also checks the catalog. */
const tripsOf = Effect.fnUntraced(function* (row: WriteRow, database: Database, from: string | undefined) {
  if (from === undefined || row.work === "idle") return ""
  const { process } = yield* start(database, from, { row, isPlain: false, countsTrips: true })
  yield* process.receive
  const counts = yield* Effect.replicateEffect(Effect.delay(process.ask("write"), pause), writesOfRound)
  return String(median(counts.map(Number)))
}, Effect.scoped)

/** PostgreSQL's CPU microseconds for a write in each round, or for each second of an idle process. */
const measure = Effect.fnUntraced(function* (row: WriteRow, database: Database, { against, own, rounds }: Options) {
  const trips = { own: yield* tripsOf(row, database, own), other: yield* tripsOf(row, database, against) }
  const optional = (from: string | undefined, isPlain: boolean) =>
    from === undefined ? Effect.succeed(undefined) : start(database, from, { row, isPlain })
  const all = {
    own: yield* start(database, own, { row, isPlain: false }),
    other: yield* optional(against, false),
    plain: yield* optional(row.work === "idle" ? undefined : own, true)
  }
  const running = Object.values(all).filter((one) => one !== undefined)
  yield* Effect.forEach(running, ({ process }) => process.receive)
  yield* database.openTransactions(row.open)

  /** Runs some work, and gives each process a sample of what PostgreSQL has spent meanwhile. */
  const sample = Effect.fnUntraced(function* <E>(work: Effect.Effect<unknown, E>, units: number) {
    const meters = yield* Effect.forEach(running, ({ meter }) => meter)
    yield* work
    for (const [at, spent] of meters.entries()) running[at]!.samples.push((yield* spent).postgres / units)
  })
  if (row.work === "idle") {
    const millis = rounds * idleMillisOfRound
    yield* Effect.sleep(millis / 5)
    yield* sample(Effect.sleep(millis), millis / 1000)
  } else {
    const turn = Effect.forEach(running, ({ process }) => Effect.andThen(process.ask("write"), Effect.sleep(pause)))
    // PostgreSQL plans a prepared statement anew for its first five runs.
    yield* Effect.replicateEffect(turn, 2 * writesOfRound)
    yield* Effect.replicateEffect(sample(Effect.replicateEffect(turn, writesOfRound), writesOfRound), rounds)
  }
  return { row, trips, own: all.own.samples, other: all.other?.samples ?? [], plain: all.plain?.samples ?? [] }
}, Effect.scoped)

type Samples = ReadonlyArray<number>

const ratioOf = (one: Samples, other: Samples) =>
  one.length === 0 || other.length === 0 ? "" : shown(median(Arr.zipWith(one, other, (a, b) => a / b)))

const cellsOf = ({ work }: WriteRow, samples: Samples, plain: Samples) => {
  const micros = median(samples)
  return [work === "idle" ? `${shown(micros / 10_000)} % of a core` : `${shown(micros)} µs`, ratioOf(samples, plain)]
}

export const make = Effect.fnUntraced(function* (database: Database, options: Options) {
  const measured = yield* Effect.forEach(writeRows, (row) => measure(row, database, options))
  const headings = ["round trips", "PostgreSQL's CPU time", "÷ without triggers"]
  const ofPage = table([
    ["work", ...headings],
    ...measured.map(({ own, plain, row, trips }) => [row.label, trips.own, ...cellsOf(row, own, plain)])
  ])
  if (options.against === undefined) return { ofPage, more: [] } satisfies Tables
  const compared = table([
    ["work, by the other checkout", ...headings, "this ÷ the other"],
    ...measured.map(({ other, own, plain, row, trips }) => [
      row.label,
      trips.other,
      ...cellsOf(row, other, plain),
      ratioOf(own, other)
    ])
  ])
  return { ofPage, more: [compared] } satisfies Tables
})
