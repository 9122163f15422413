/**
 * What the processes of this folder share. Each takes the paths which cost the service most, one at a time. Its argument
 * is a {@link Place} as JSON. It sends the labels of its paths, and then answers each {@link Message}.
 */
import { equal } from "node:assert/strict"
import * as Effect from "effect/Effect"
import { meterHeap } from "../../calls/heap.ts"
import type { Place } from "../../calls/Place.ts"

/** Asks for one round of a path, and for its bytes or its counts for each call. */
export interface Message {
  readonly label: string
  readonly measure: "bytes" | "counts"
}

export interface Path {
  /** Runs before each round, and is not measured. */
  readonly prepare?: () => Promise<unknown>
  readonly run: () => Promise<unknown>
  /** How many loads each call must make. */
  readonly loads: number
}

/** The calls of a round. */
export const calls = 50

export const place: Place = JSON.parse(process.argv[2]!)

/** The loads of the running round. */
export const loads = { count: 0 }

/** Makes the `run` of a path from one of its calls. */
export type Round = (call: (at: number) => Effect.Effect<unknown, unknown>) => Path["run"]

export const roundsOn =
  (runtime: { readonly runPromise: (effect: Effect.Effect<unknown, unknown>) => Promise<unknown> }): Round =>
  (call) =>
  () => {
    let at = 0
    return runtime.runPromise(Effect.whileLoop({ while: () => at < calls, body: () => call(at++), step: () => {} }))
  }

const measures = {
  bytes: async (run: Path["run"]) => {
    const allocated = meterHeap()
    await run()
    return allocated() / calls
  },
  counts: async (run: Path["run"]) => {
    // This module starts V8's profiler, so counts are asked for last.
    const { countsOf } = await import("../../budget/inspection.ts")
    const { fibers, scopes, timers } = await countsOf(place, run)
    return [fibers, scopes, timers].map((count) => count / calls)
  }
}

export const answer = (paths: Readonly<Record<string, Path>>): void => {
  process.on("message", async ({ label, measure }: Message) => {
    const path = paths[label]!
    await path.prepare?.()
    loads.count = 0
    const result = await measures[measure](path.run)
    equal(loads.count, path.loads * calls, `the loads of "${label}"`)
    process.send!(result)
  })
  process.on("disconnect", () => process.exit())
  process.send!(Object.keys(paths))
}
