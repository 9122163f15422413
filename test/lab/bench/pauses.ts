/**
 * The longest pauses of a full node for production, without HTTP: `npm run lab -- pauses [--tiny] [MIB...]`, for a
 * `--memory` of 256 and 4096 MiB by default.
 *
 * The node is filled with entries of 100 bytes, and they are read in an order that has nothing to do with their places.
 * That is the worst start for large values: each evicts the most entries, whose gaps lie all over the memory.
 * With `--tiny` the entries have 10 bytes, so more than twice as many fit.
 */
import { existsSync, openSync, readSync } from "node:fs"
import { parseArgs } from "node:util"
import { Effect, Option } from "effect"
import { memoryOf } from "../../../src/cli/commands/serve/settings.ts"
import * as CacheNode from "../../../src/server/CacheNode.ts"
import { bucketsAtOnce, OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.ts"
import { randomOf } from "../../support/workloads.ts"
import { table } from "./report.ts"

const { positionals, values } = parseArgs({ allowPositionals: true, options: { tiny: { type: "boolean" } } })
const sizes = positionals.length > 0 ? positionals.map(Number) : [256, 4096]
if (!sizes.every((size) => size >= 256)) {
  console.error("usage: npm run lab -- pauses [--tiny] [MIB...], each 256 or more")
  process.exit(2)
}

const hour = 3_600_000

/** Of so many puts, one has up to that many bytes. */
const puts = [
  { label: "put of up to 4 MB", every: 10_000, least: 1_000_000, most: 4_000_000 },
  { label: "put of up to 1 MB", every: 2000, least: 20_000, most: 1_000_000 },
  { label: "put of up to 20 KB", every: 20, least: 1000, most: 20_000 },
  { label: "put of up to 1 KB", every: 1, least: 20, most: 1000 }
] as const

const schedule = existsSync("/proc/thread-self/schedstat") ? openSync("/proc/thread-self/schedstat", "r") : undefined
const line = Buffer.alloc(64)

/** The CPU time of this thread in milliseconds, or where Linux does not tell it, that of the whole process. */
const cpuTime = (): number => {
  // This call also brings the thread's time up to date.
  const { system, user } = process.cpuUsage()
  if (schedule === undefined) return (system + user) / 1000
  return Number.parseInt(line.toString("latin1", 0, readSync(schedule, line, 0, line.length, 0)), 10) / 1e6
}

/** The longest of each kind of work, in milliseconds of CPU time and by the clock. */
const measure = (mebibytes: number) => {
  const longest = new Map<string, readonly [cpu: number, clock: number]>()
  const timed = <A>(label: string, work: () => A): A => {
    const [before, startedAt] = [cpuTime(), performance.now()]
    const result = work()
    const [clock, cpu] = [performance.now() - startedAt, cpuTime() - before]
    const [mostCpu, mostClock] = longest.get(label) ?? [0, 0]
    longest.set(label, [Math.max(mostCpu, cpu), Math.max(mostClock, clock)])
    return result
  }

  const { entryBytes } = memoryOf({ entries: Option.none(), memory: Option.some(mebibytes * 2 ** 20) })
  const entries = new OffHeapKeyspace({ keyspaceSize: Infinity, maxMemory: entryBytes })
  const node = Effect.runSync(CacheNode.make({ makeEntries: () => entries }))
  const now = Date.now()
  const ask = (label: string, command: string, Gobj: object, at = now) => {
    const body = Buffer.from(JSON.stringify({ Gobj }))
    timed(label, () => node.unsafeAnswer(command, body, at))
  }

  const entry = { value: Buffer.alloc(values.tiny ? 2 : 90, "1"), expiresAt: now + hour }
  let count = 0
  while (entries.evictions === 0) entries.apply({ _tag: "Put", key: `k${count++}`, entry }, now)
  for (let at = 0; at < count; at++) entries.use(`k${(at * 1_000_003) % count}`, now)

  const random = randomOf(58)
  for (let at = 1; at <= 200_000; at++) {
    const { label, least, most } = puts.find(({ every }) => at % every === 0) ?? puts[3]
    ask(label, "put", { Key: `new${at}`, Value: "v".repeat(least + random() * (most - least)), TTL: -1 })
    ask("get", "get", { Key: at % 2 === 0 ? `new${Math.ceil(random() * at)}` : `k${Math.floor(random() * count)}` })
    // A virtual machine may count the time in which it does not run. This row shows how much of the others is noise.
    timed("a loop of 0.02 ms, as a control", () => {
      for (const end = performance.now() + 0.02; performance.now() < end;);
    })
  }

  ask("put of 1 MB among expired entries", "put", { Key: "late", Value: "v".repeat(1e6), TTL: -1 }, now + hour)
  entries.removeWhere(
    (key) => key.endsWith("0"),
    () => {}
  )
  for (let slice = 0; slice < 200; slice++) timed("a slice of a sweep", () => entries.sweep(now + hour, bucketsAtOnce))
  ask("nodeSize", "nodeSize", {})
  ask("flush", "flush", {})
  ask("put after a flush", "put", { Key: "first", Value: 1, TTL: -1 })
  return longest
}

const results = sizes.map(measure)
console.log(
  table([
    ["the longest, ms of CPU time (by the clock)", ...sizes.map((size) => `${size} MiB`)],
    ...[...(results[0]?.keys() ?? [])].map((label) => [
      label,
      ...results.map((longest) => {
        const [cpu = 0, clock = 0] = longest.get(label) ?? []
        return `${cpu.toFixed(1)} (${clock.toFixed(0)})`
      })
    ])
  ])
)
