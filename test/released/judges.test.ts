/** The model test notices the faults that a release is known to have. */
import { expect, it } from "vitest"
import { replay } from "../support/model.ts"

it("the judges find the faults of 0.3.0", async () => {
  const lines = (await replay("nodes", "--released", "all", "--release", "0.3.0-7b125c3")).filter((line) =>
    line.startsWith("0.3.0")
  )
  expect(lines.length).toBeGreaterThan(2)
  expect(lines.filter((line) => line.endsWith(": no finding"))).toEqual([])
})
