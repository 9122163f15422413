/**
 * The process of one library for one row. Its argument is a {@link Task} in JSON. It reports when it is warm, and then
 * answers each {@link Message}.
 */
import { median } from "../report.js"
import type { Place } from "./Place.js"
import * as ReadWorkload from "./readWorkload.js"
import { countingProxy } from "./roundTrips.js"
import { inFlightOf, type Library, type Reader, type ReadRow, type Row } from "./rows.js"
import * as ValueWorkload from "./valueWorkload.js"
import type { Run, Workload } from "./Workload.js"

/** A row, and the library that makes its calls. */
export type Calls =
  | { readonly row: Row; readonly library: Library }
  | { readonly row: ReadRow; readonly reader: Reader }

export type Task = Calls & {
  readonly place: Place
  readonly rounds: number
  /** The CPU time of a round, and that of the warm-up, in milliseconds. */
  readonly millis: number
  readonly warmUpMillis: number
}

export type Message = keyof typeof answers

const task: Task = JSON.parse(process.argv[2] ?? "")
let inFlight = inFlightOf(task.row)

const cpuMicros = () => {
  const { system, user } = process.cpuUsage()
  return system + user
}

// The rounds are repeated with one caller. "latency" and "delayed" together need no more keys than one more round.
const start =
  "reader" in task
    ? ReadWorkload.make(task.reader, task.row, 2 * task.rounds + 1)
    : ValueWorkload.make(task.library, task.row)
const workload = await start(task.place)

let microsPerCall = Infinity
let prepared: { readonly count: number; readonly run: Run }

/** A round has a number of calls, not a deadline, so that no call is half done when it ends. */
const prepare = async (millis: number, purpose: "warm-up" | "measurement") => {
  const count = Math.min(workload.most, Math.max(inFlight, Math.round((1000 * millis) / microsPerCall)))
  prepared = { count, run: await workload.prepare(count, purpose) }
  return count
}

const round = async () => {
  const before = cpuMicros()
  await prepared.run(inFlight)
  microsPerCall = Math.max(cpuMicros() - before, 1) / prepared.count
  return microsPerCall
}

const warmUp = async () => {
  for (const end = cpuMicros() + 1000 * task.warmUpMillis; cpuMicros() < end; await round())
    await prepare(50, "warm-up")
}

/** Makes one call at a time. Gives the median of what each call adds to each of the gauges. */
const oneByOne = async ({ prepare }: Workload, count: number, ...gauges: ReadonlyArray<() => number>) => {
  const run = await prepare(count, "measurement")
  const read = () => gauges.map((gauge) => gauge())
  const readings = [read()]
  await run(1, () => readings.push(read()))
  return gauges.map((_, gauge) => median(readings.slice(1).map((after, at) => after[gauge]! - readings[at]![gauge]!)))
}

const now = () => performance.now()

const answers = {
  /** The number of calls in the next round. */
  prepare: () => prepare(task.millis, "measurement"),
  /** The CPU microseconds of a call in that round. */
  round,
  /** Makes the later rounds with one caller. It warms up again, since the code that callers shared has seldom run. */
  alone: async () => {
    inFlight = 1
    await warmUp()
    return inFlight
  },
  /** The milliseconds of a single call. */
  latency: async () => (await oneByOne(workload, 201, now))[0],
  /**
   * The same through proxies that delay both servers' replies, and the round trips to Redis, or for five reads to both
   * servers. This comes last, since a second client in the process slows the first one down.
   */
  delayed: async () => {
    const [redis, postgres] = [await countingProxy(task.place.redis), await countingProxy(task.place.postgres)]
    const calls = "reader" in task ? 25 : 9
    const far = await start(
      { ...task.place, redis: redis.port, postgres: postgres.port },
      task.row.call === "reload" ? calls : 2
    )
    return oneByOne(far, calls, now, task.row.readsFive ? () => redis.trips() + postgres.trips() : redis.trips)
  }
}

await warmUp()

process.on("message", async (message: Message) => process.send?.(await answers[message]()))
process.on("disconnect", () => process.exit())
process.send?.("ready")
