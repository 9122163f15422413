/** The package beside versions of Effect whose private members have changed. */
import { describe, expect, it } from "@effect/vitest"
import { runChanged } from "../../support/renamed.js"

const steps = { _steps: "_parked" }
const parts = { effect_instruction_i: "instruction" }
const copy = { "new Proxy(": "((target) => target)(" }
const cell = { "this.ref = ": "this.cell = ", "this.ref)": "this.cell)", "this.ref,": "this.cell," }
const key = { "SqlClient/TransactionConnection": "SqlClient/Transaction" }

describe.concurrent("no traversal hangs, and no old or rolled-back value is served", () => {
  it.each([
    ["with the installed Effect, which lacks nothing", {}, [2], []],
    ["without a fiber's _steps", steps, [2], [/_steps of a fiber, so .* a fiber of its own, .* interrupts the fibers/]],
    ["without the parts of a step", parts, [1, 1], [/effect_instruction_i0 .* sent one by one/]],
    ["if requests are not copied", copy, [1, 1], [/copy that Effect.request makes .* sent one by one/]],
    ["if a Ref has another cell", cell, [2], []],
    ["if transactions have another key", key, [2], []],
    ["without any of these", { ...steps, ...parts, ...copy, ...key }, [1, 1], [/_steps/, /effect_instruction_i0/]]
  ])("%s", async (_, changes, batches, warnings) => {
    const { missing, runs, untracked } = await runChanged("private-members", changes)
    const results = {
      repeated: ["old 1", "old 2", "old 1"],
      batches,
      cached: ["old 3", "old 3", "old 3"],
      expired: ["new 3", "new 3", "new 3"]
    }
    expect(runs).toEqual(Array(2).fill({ results, afterRollback: ["committed", "committed"] }))
    expect(untracked).toBe(2)
    expect(missing).toEqual(warnings.map((warning) => expect.stringMatching(warning)))
    for (const warning of missing) {
      expect(warning).toContain("Use Effect 3.17.1 or later. If you do, upgrade effect-ghostdb, or go back")
    }
  })
})
