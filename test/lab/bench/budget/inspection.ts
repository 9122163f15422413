/** Asks V8 where some work spends its time, and what it makes. Both slow a process, so they follow the timed rounds. */
import { createHook } from "node:async_hooks"
import { Session } from "node:inspector/promises"
import type { Place } from "../calls/Place.ts"
import { sum } from "../service/figures.ts"
import * as Wire from "../service/wire.ts"

const session = new Session()
session.connect()
await session.post("Profiler.enable")

/** The fractions of the main thread's busy samples, by whose code was running. */
export type Shares = Record<"package" | "effect" | "libraries" | "runtime", number>

const ownerOf = (url: string): keyof Shares => {
  if (url.startsWith(new URL("../../../../dist/", import.meta.url).href)) return "package"
  if (/\/node_modules\/effect\//.test(url)) return "effect"
  return url.startsWith("file:") ? "libraries" : "runtime"
}

export const sharesOf = async (run: () => Promise<unknown>): Promise<Shares> => {
  await session.post("Profiler.setSamplingInterval", { interval: 250 })
  await session.post("Profiler.start")
  await run()
  const { profile } = await session.post("Profiler.stop")
  const busy = profile.nodes.filter(({ callFrame }) => callFrame.functionName !== "(idle)")
  const all = Math.max(1, sum(busy.map(({ hitCount = 0 }) => hitCount)))
  const shares = { package: 0, effect: 0, libraries: 0, runtime: 0 }
  for (const { callFrame, hitCount = 0 } of busy) shares[ownerOf(callFrame.url)] += hitCount / all
  return shares
}

export type Counts = Record<"fibers" | "scopes" | "timers" | "statements", number>

/** The private functions by which Effect makes these. It has no public count of scopes. */
const makers = { fibers: "FiberImpl", scopes: "makeScope" }

let wire: ReturnType<typeof Wire.install> | undefined

export const countsOf = async (place: Place, run: () => Promise<unknown>): Promise<Counts> => {
  if (wire === undefined) {
    wire = Wire.install()
    wire.watch(place.postgres, "postgres")
    await session.post("Profiler.startPreciseCoverage", { callCount: true })
  }
  // Taking the counts resets them.
  await session.post("Profiler.takePreciseCoverage")
  wire.take()
  let timers = 0
  const hook = createHook({
    init: (_, type) => {
      if (type === "Timeout") timers++
    }
  }).enable()
  await run()
  hook.disable()
  const { result } = await session.post("Profiler.takePreciseCoverage")
  const functions = result.flatMap(({ functions, url }) => (ownerOf(url) === "effect" ? functions : []))
  const callsOf = (name: string) =>
    sum(functions.map(({ functionName, ranges }) => (functionName === name ? ranges[0]!.count : 0)))
  return {
    fibers: callsOf(makers.fibers),
    scopes: callsOf(makers.scopes),
    timers,
    statements: wire.take().statement ?? 0
  }
}
