/** Properties of a whole process: its memory, its sockets, and whether it ends. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import { assert, describe, it } from "@effect/vitest"
import { program, run } from "../support/program.ts"

/** Makes the process free memory at once, not a little later in another thread. */
const flags = ["--expose-gc", "--single-threaded-gc", "--max-semi-space-size=16"]

const measured = async (name: string, args: ReadonlyArray<string>, ...more: ReadonlyArray<string>) =>
  JSON.parse(await run(name, { args, flags: [...flags, ...more] }))

describe.concurrent("memory", () => {
  for (const [count, what, answers] of [
    [20_000, "stops reading", 2],
    [5000, "never says which dialect it speaks", 0]
  ] as const) {
    it(`${count} puts of 10 KiB on a node that ${what}: bounded above the callers' values, and all end`, async () => {
      const { endedEarly, heldBesidesFiber, heldBytes, reasons } = await measured("stops-reading", [
        `${count}`,
        `${answers}`
      ])
      assert.strictEqual(endedEarly, 0)
      assert.isBelow(heldBytes / count, 12_500)
      assert.isBelow(heldBesidesFiber, 6144)
      for (const reason of reasons) {
        assert.include(["Deadline", "QueueTimeout", "AttemptTimeout", "Reset", "Overloaded"], reason)
      }
    })
  }

  it("nodes that have left hold no sockets or memory", async () => {
    // Code optimized meanwhile takes memory too: with this many nodes, half a kilobyte for each.
    const { bytesPerNode, left, rest } = await measured("nodes-come-and-go", [], "--no-opt", "--no-maglev")
    assert.isBelow(bytesPerNode, 200)
    assert.isAtMost(rest, 4)
    assert.strictEqual(left, 0)
  })
})

describe.concurrent("Ctrl-C while a raft cluster has no leader, under runMain with default options", () => {
  for (const command of ["delete", "lock"]) {
    it(`a finalizer with ${command} ends, and the process with it`, async () => {
      const child = spawn(process.execPath, [program("interrupted-without-leader"), command], {
        stdio: ["ignore", "pipe", "inherit"]
      })
      let output = ""
      child.stdout.on("data", (data) => {
        if (!output.includes("waiting") && `${output}${data}`.includes("waiting")) {
          setTimeout(() => child.kill("SIGINT"), 100)
        }
        output += data
      })
      await once(child, "exit")
      assert.include(output, "released")
    })
  }
})
