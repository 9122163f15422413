import { existsSync, mkdtempSync, renameSync, rmSync, truncateSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { describe, expect, it } from "@effect/vitest"
import { Effect, FileSystem, Layer, Schedule, Stream } from "effect"
import { GhostDBLive, NodesFile } from "effect-ghostdb"
import { watchLocal } from "../../../src/client/discovery/LocalFile.ts"
import { maxFileBytes } from "../../../src/client/discovery/SizeLimit.ts"
import { recorder } from "../../support/recorder.ts"
import { until } from "../../support/until.ts"

const refusal = "it is over 4 MiB, which is too large for a nodes file"

const temporary = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "ghostdb-"))),
  (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
).pipe(Effect.map((folder) => join(folder, "gdb.conf")))

/** A sparse file that is too large for Node.js to read whole, so that an attempt would end in another error. */
const huge = Effect.map(temporary, (file) => {
  writeFileSync(file, "a\n")
  truncateSync(file, 3 * 2 ** 30)
  return file
})

const expectRefusal = <A, E, R>(reading: Effect.Effect<A, E, R>) =>
  Effect.map(Effect.flip(reading), (error) => {
    expect(error).toMatchObject({ _tag: "NodesFileError", message: expect.stringContaining(refusal) })
  })

describe("a nodes file that is too large", () => {
  it.live("is refused by the layer and by NodesFile", () =>
    Effect.gen(function* () {
      const file = yield* huge
      const { layer, lines } = recorder()
      for (const failOpen of [false, true]) {
        const built = Layer.build(GhostDBLive(file, { failOpen, attemptTimeout: "1 minute", deadline: "1 minute" }))
        yield* Effect.provide(expectRefusal(built), layer)
      }
      // The layer logs when it waits for a file.
      expect(lines).toEqual([])
      yield* expectRefusal(NodesFile.readFile(file))
      yield* expectRefusal(NodesFile.watchFile(file))
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live.skipIf(!existsSync("/dev/zero"))("is refused if it has no size and no end", () =>
    expectRefusal(Layer.build(GhostDBLive("/dev/zero")))
  )

  it.live("is refused if the program's file system tells no size", () => {
    const files = FileSystem.layerNoop({ readFile: () => Effect.succeed(Buffer.from("a\n#".padEnd(maxFileBytes + 1))) })
    return expectRefusal(Effect.provide(NodesFile.readFile("gdb.conf"), files))
  })

  it.live("begins one byte after the limit", () =>
    Effect.gen(function* () {
      const file = yield* temporary
      writeFileSync(file, "\na".padStart(maxFileBytes, "#"))
      expect((yield* watchLocal(file)).nodes).toEqual(["a"])
      writeFileSync(file, "\na".padStart(maxFileBytes + 1, "#"))
      yield* expectRefusal(watchLocal(file))
    })
  )

  it.live("is logged if it replaces a watched file, and the nodes stay", () =>
    Effect.gen(function* () {
      const file = yield* temporary
      const { layer, lines } = recorder()
      writeFileSync(file, "a\n")
      const { changes } = yield* watchLocal(file, { poll: Schedule.spaced("50 millis") })
      renameSync(yield* huge, file)
      yield* Effect.forkScoped(Effect.provide(Stream.runDrain(changes), layer))
      yield* until(() => JSON.stringify(lines).includes(`${refusal}; the nodes stay as they are`))
    })
  )
})
