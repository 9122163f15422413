import { setImmediate } from "node:timers/promises"
import { expect, it } from "vitest"
import { keepWithin } from "../../src/server/production/Garbage.js"

const megabyte = 1024 * 1024

it("a node above its limit frees what long values have left", async () => {
  const moved = keepWithin(0)
  const values = [Buffer.alloc(32 * megabyte)]
  const value = new WeakRef(values[0]!)
  // A WeakRef keeps its target until the next turn.
  await setImmediate()
  values.pop()
  moved(32 * megabyte)
  expect(value.deref() === undefined).toBe(true)
})
