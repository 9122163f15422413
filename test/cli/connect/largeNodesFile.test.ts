/** The command refuses a nodes file that is too large, without reading it, and a ring that is too large. */
import { existsSync, truncateSync } from "node:fs"
import { expect, it } from "@effect/vitest"
import { Cause, Effect, Result } from "effect"
import { Ring } from "effect-ghostdb"
import { exitReportOf } from "../../../src/cli/terminal/exit.ts"
import { fileOf, live } from "../scene.ts"
import { runHere } from "../support.ts"

const refused = { code: 2, stderr: expect.stringContaining("it is over 4 MiB, which is too large for a nodes file") }

live("a huge nodes file is refused, and is not taken for a file of serve", () =>
  Effect.gen(function* () {
    // The file is sparse, and too large for Node.js to read whole, so that an attempt would end in another error.
    const file = fileOf("a\n")
    truncateSync(file, 3 * 2 ** 30)
    expect(yield* runHere(["ring"], { nodes: file })).toMatchObject(refused)
    expect((yield* runHere(["serve", "--port", "0", "--file", file])).stderr).toContain("exists already")
  })
)

it("a ring that does not fit in memory is no bug, and the message names the remedy", () => {
  const error = Result.getOrThrow(Result.flip(Result.try(() => Ring.make(["a", "b"], { replicas: 2 ** 52 }))))
  expect(error).toBeInstanceOf(RangeError)
  expect(exitReportOf(Cause.die(error))).toEqual({
    code: 2,
    line: `ghostdb: a ring of 2 nodes with ${2 ** 52} replicas each does not fit in memory: lower replicas`
  })
})

it.live.skipIf(!existsSync("/dev/zero"))("a nodes file without a size and an end is refused", () =>
  Effect.map(runHere(["ring"], { nodes: "/dev/zero" }), (ended) => expect(ended).toMatchObject(refused))
)
