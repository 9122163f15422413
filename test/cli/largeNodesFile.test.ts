/** The command refuses a nodes file that is too large, without reading it. */
import { existsSync, truncateSync } from "node:fs"
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { fileOf, live } from "./scene.js"
import { runHere } from "./support.js"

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

it.scopedLive.skipIf(!existsSync("/dev/zero"))("a nodes file without a size and an end is refused", () =>
  Effect.map(runHere(["ring"], { nodes: "/dev/zero" }), (ended) => expect(ended).toMatchObject(refused))
)
