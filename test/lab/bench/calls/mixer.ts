/**
 * The process of a service that reads a join and writes to it. Its argument is a {@link Task} in JSON. It reports when
 * it is warm, and then answers each {@link Round} with its CPU microseconds.
 */
import { ok } from "node:assert/strict"
import { setTimeout } from "node:timers/promises"
import type { Place } from "./Place.ts"
import { ghostdb, noCache } from "./readers.ts"
import { inFlightOf, type ReadRow } from "./rows.ts"
import * as Shop from "./shop.ts"

export interface Task {
  readonly service: "no cache" | "writes wait" | "writes do not wait"
  readonly place: Place
  /** The warm-up begins with so many misses, and then mixes reads and writes for so many milliseconds of CPU time. */
  readonly warmUpCalls: number
  readonly warmUpMillis: number
}

export interface Round {
  readonly readsForEachWrite: number
  readonly millis: number
}

/** The calls are paced, because the outbox's polls cost by the second, and apply all writes since the last at once. */
const millisOfCall = 2

const { place, service, warmUpCalls, warmUpMillis }: Task = JSON.parse(process.argv[2] ?? "")
const row: ReadRow = { label: service, call: "hit", query: "todos", beside: [] }
let loads = 0
const { read, write, writeOne } = await (service === "no cache" ? noCache : ghostdb)({
  row,
  place,
  onLoad: () => loads++,
  isUntracked: service === "writes do not wait"
})

const cpuMicros = () => {
  const { system, user } = process.cpuUsage()
  return system + user
}

let [reads, writes] = [0, 0]

/** Reads and writes both go through all organisations in turn, so each write causes one miss. */
const run = async (readsForEachWrite: number, calls: number, pace: number) => {
  const start = performance.now()
  for (let call = 0; call < calls; call++) {
    const early = start + call * pace - performance.now()
    if (early > 0) await setTimeout(early)
    if (call % (readsForEachWrite + 1) === 0) await writeOne(writes++ % Shop.ids)
    else {
      const ids = [reads++ % Shop.ids]
      await read(
        1,
        () => ids.pop(),
        () => {}
      )
    }
  }
}

// Single writes would take minutes to cause enough misses, so each of these invalidates all lists.
for (let misses = 0; misses < warmUpCalls; misses += Shop.ids) {
  await write(Shop.ids)
  const ids = Array.from({ length: Shop.ids }, (_, id) => id)
  await read(
    inFlightOf(row),
    () => ids.pop(),
    () => {}
  )
}
loads = 0
for (const end = cpuMicros() + 1000 * warmUpMillis; cpuMicros() < end || reads < 4 * Shop.ids;) await run(5, 60, 0)

process.on("message", async ({ millis, readsForEachWrite }: Round) => {
  const group = readsForEachWrite + 1
  const before = cpuMicros()
  await run(readsForEachWrite, group * Math.ceil(millis / millisOfCall / group), millisOfCall)
  const spent = cpuMicros() - before
  ok(service === "no cache" || (loads > 0 && loads <= writes), `${service}: ${loads} loads for ${writes} writes`)
  process.send?.(spent)
})
process.on("disconnect", () => process.exit())
process.send?.("ready")
