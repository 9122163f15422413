/** A process of the budget, on Node.js or Bun. Its argument is a {@link Task} in JSON. It answers each {@link Message}. */
import { equal } from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"
import type { Place } from "../calls/Place.ts"
import { ids } from "../calls/shop.ts"
import { cached, loadsSoFar, uncached, type Work } from "./work.ts"

export interface Task {
  readonly place: Place
  readonly isCached: boolean
}

export interface Round {
  readonly work: Work | "idle"
  readonly callers: number
  /** The number of calls, or of idle seconds. */
  readonly count: number
}

/** Runs a round. The answer is its CPU microseconds, or the `Shares` or `Counts` of `inspection.ts`. */
export interface Message extends Round {
  readonly type: "time" | "shares" | "counts"
}

const { isCached, place }: Task = JSON.parse(process.argv[2] ?? "")
const callersOf = await (isCached ? cached : uncached)(place)

const call = (work: Work, callers: number, count: number) => {
  let left = count
  const next = () => (left > 0 ? left-- % ids : undefined)
  return callersOf[work](callers, next, () => {})
}

/** Stores are empty in a transaction, so both of its reads load. */
const loadsOf = { read: isCached ? 0 : 1, declared: 2, undeclared: 2 }

const run = async ({ callers, count, work }: Round) => {
  if (work === "idle") return sleep(1000 * count)
  const before = loadsSoFar()
  await call(work, callers, count)
  equal(loadsSoFar() - before, count * loadsOf[work], "the calls have caused another number of loads")
}

const answer = async (message: Message) => {
  if (message.type === "time") {
    const before = process.cpuUsage()
    await run(message)
    const { system, user } = process.cpuUsage(before)
    return system + user
  }
  // This module needs V8, so Bun must not load it.
  const { countsOf, sharesOf } = await import("./inspection.ts")
  return message.type === "shares" ? sharesOf(() => run(message)) : countsOf(place, () => run(message))
}

// A near cache holds an entry from its second read on.
await call("read", 1, 2 * ids)
process.on("message", async (message: Message) => process.send?.(await answer(message)))
process.on("disconnect", () => process.exit())
process.send?.("ready")
