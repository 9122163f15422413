import { setImmediate } from "node:timers/promises"
import { GCProfiler } from "node:v8"
import { expect, it } from "vitest"
import { keepWithin } from "../../../src/server/production/GarbageCollection.ts"

const megabyte = 1024 * 1024

it("a node above its limit frees what long values have left", async () => {
  const moved = keepWithin(0)
  const values = [Buffer.alloc(32 * megabyte)]
  const value = new WeakRef(values[0]!)
  // A WeakRef keeps its target until the next turn.
  await setImmediate()
  // The value survives these collections of young objects, so only a full one can free it.
  for (let request = 0; request < 4; request++) keepWithin(Infinity)(megabyte, 0)
  values.pop()
  moved(0, 32 * megabyte)
  expect(value.deref() === undefined).toBe(true)
})

it("a node within its limit collects the young objects after each megabyte of requests", () => {
  const moved = keepWithin(Infinity)
  const profiler = new GCProfiler()
  profiler.start()
  for (let request = 0; request < 80; request++) moved(megabyte / 4, megabyte)
  const young = profiler.stop().statistics.filter(({ gcType }) => gcType === "Scavenge")
  // V8 may add a few collections of its own, or make a full one of a young one.
  expect(young.length).toBeGreaterThan(15)
  expect(young.length).toBeLessThan(30)
})
