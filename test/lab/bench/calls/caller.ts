/**
 * The process of one library for one row. Its argument is a {@link Task} in JSON. It reports when its cache is
 * filled, and then answers each {@link Message}.
 */
import { median } from "../report.ts"
import { meterHeap } from "./heap.ts"
import type { Place } from "./Place.ts"
import * as ReadWorkload from "./readWorkload.ts"
import { countingProxy } from "./roundTrips.ts"
import { inFlightOf, type Library, type Reader, type ReadRow, type Row } from "./rows.ts"
import * as ValueWorkload from "./valueWorkload.ts"
import type { Run, Workload } from "./Workload.ts"

/** A row, and the library that makes its calls. */
export type Calls =
  { readonly row: Row; readonly library: Library } | { readonly row: ReadRow; readonly reader: Reader }

export type Task = Calls & {
  readonly place: Place
  /** The CPU time of a round, and the least of a warm-up, in milliseconds. */
  readonly millis: number
  readonly warmUpMillis: number
  /** The least number of calls in the first warm-up. */
  readonly warmUpCalls: number
}

export type Message = keyof typeof answers

const task: Task = JSON.parse(process.argv[2] ?? "")
let inFlight = inFlightOf(task.row)

const cpuMicros = () => {
  const { system, user } = process.cpuUsage()
  return system + user
}

const start = "reader" in task ? ReadWorkload.make(task.reader, task.row) : ValueWorkload.make(task.library, task.row)
const workload = await start(task.place)

let microsPerCall = Infinity
let prepared: { readonly count: number; readonly run: Run }

/** A round has a number of calls, not a deadline, so that no call is half done when it ends. */
const prepare = async (millis: number) => {
  const count = Math.min(workload.most, Math.max(inFlight, Math.round((1000 * millis) / microsPerCall)))
  prepared = { count, run: await workload.prepare(count) }
  return count
}

const round = async () => {
  const before = cpuMicros()
  await prepared.run(inFlight)
  microsPerCall = Math.max(cpuMicros() - before, 1) / prepared.count
  return microsPerCall
}

/** What the present warm-up has still to do. */
let left = { calls: task.warmUpCalls, micros: 1000 * task.warmUpMillis }

/** Makes one call at a time. Gives the median of what each call adds to each of the gauges. */
const oneByOne = async ({ prepare }: Workload, count: number, ...gauges: ReadonlyArray<() => number>) => {
  const run = await prepare(count)
  const read = () => gauges.map((gauge) => gauge())
  const readings = [read()]
  await run(1, () => readings.push(read()))
  return gauges.map((_, gauge) => median(readings.slice(1).map((after, at) => after[gauge]! - readings[at]![gauge]!)))
}

const now = () => performance.now()

const answers = {
  /** Makes one round of the warm-up, and tells whether it is over. All of it could take longer than an answer may. */
  warm: async () => {
    const count = await prepare(task.millis)
    left = { calls: left.calls - count, micros: left.micros - count * (await round()) }
    return left.calls <= 0 && left.micros <= 0
  },
  /** The number of calls in the next round. */
  prepare: () => prepare(task.millis),
  /** The CPU microseconds of a call in that round. */
  round,
  /**
   * Makes the later rounds with one caller. They need another warm-up, since the code that callers shared has seldom
   * run. Half as many calls do, because all other code is warm.
   */
  alone: async () => {
    inFlight = 1
    left = { calls: task.warmUpCalls / 2, micros: 1000 * task.warmUpMillis }
    return inFlight
  },
  /** The bytes that a call allocates, in a round of a fixed size. Calls run one at a time, so they share nothing. */
  allocated: async () => {
    const count = "shape" in task.row && task.row.shape === "list" ? 16 : 128
    const run = await workload.prepare(count)
    const allocated = meterHeap()
    await run(1)
    return allocated() / count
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

process.on("message", async (message: Message) => process.send?.(await answers[message]()))
process.on("disconnect", () => process.exit())
process.send?.("ready")
