/** A relative path names the same nodes file after the program has changed its working directory. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { describe, expect, it } from "@effect/vitest"
import { Effect, FileSystem, Layer, Option, Stream } from "effect"
import { GhostDBLive, NodeServer, NodesFile } from "effect-ghostdb"
import { watchLocal } from "../../../src/client/discovery/LocalFile.ts"
import { topologyNow } from "../../support/clients.ts"
import { patient } from "../../support/patient.ts"
import { until } from "../../support/until.ts"
import { makeLogs, never, unconfirmed } from "./observe.ts"

/** Makes a new folder the working directory until the scope ends. It has the folder `job`. */
const inNewFolder = Effect.gen(function* () {
  const [before, folder] = [process.cwd(), mkdtempSync(join(tmpdir(), "ghostdb-chdir-"))]
  yield* Effect.addFinalizer(() => Effect.sync(() => process.chdir(before)))
  mkdirSync(join(folder, "job"))
  process.chdir(folder)
  return folder
})

const options = { ...unconfirmed, poll: never }

describe.each([
  ["node:fs", (file: string) => watchLocal(file, options)],
  ["FileSystem", (file: string) => Effect.provide(NodesFile.watchFile(file, options), NodeServices.layer)]
])("a relative path, read with %s,", (_, watch) => {
  it.live.each([
    ["gdb.conf", "gdb.conf"],
    ["link/../gdb.conf", "real/gdb.conf"]
  ] as const)("stays with its file: %s", ([given, real]) =>
    Effect.gen(function* () {
      const folder = yield* inNewFolder
      for (const made of ["real/inner", "job/link"]) mkdirSync(made, { recursive: true })
      symlinkSync("real/inner", "link")
      writeFileSync(real, "a")
      const { changes } = yield* watch(given)
      process.chdir("job")
      writeFileSync("gdb.conf", "foreign")
      writeFileSync(join(folder, real), "a\nb")
      expect([...Option.getOrThrow(yield* Stream.runHead(changes))]).toEqual(["a", "b"])
    })
  )

  it.live("is a missing file in a working directory that was removed", () =>
    Effect.gen(function* () {
      rmSync(yield* inNewFolder, { recursive: true })
      expect((yield* Effect.flip(watch("gdb.conf"))).message).toMatch(/^gdb\.conf: .*there is no such file/)
    })
  )
})

it.live("a change of the working directory during a reading does not give another file's nodes", () =>
  Effect.gen(function* () {
    const folder = yield* inNewFolder
    writeFileSync("gdb.conf", "a")
    writeFileSync("job/gdb.conf", "foreign")
    const fs = yield* FileSystem.FileSystem
    const moving = Effect.sync(() => process.chdir(join(folder, "job")))
    const { nodes } = yield* Effect.provideService(NodesFile.watchFile("gdb.conf"), FileSystem.FileSystem, {
      ...fs,
      readFile: (file) => Effect.andThen(moving, fs.readFile(file))
    })
    expect([...nodes]).toEqual(["a"])
  }).pipe(Effect.provide(NodeServices.layer))
)

it.live("a client that has started without its nodes file waits for it where it has started", () =>
  Effect.gen(function* () {
    const folder = yield* inNewFolder
    const [own, foreign] = [yield* NodeServer.make(), yield* NodeServer.make()]
    const layer = GhostDBLive("gdb.conf", { ...patient, failOpen: true })
    const client = yield* Layer.build(Layer.provide(layer, (yield* makeLogs).layer))
    process.chdir("job")
    writeFileSync("gdb.conf", foreign.address)
    writeFileSync(join(folder, "gdb.conf"), own.address)
    const nodes = Effect.map(Effect.provide(topologyNow, client), ({ live }) => live.map(({ node }) => node))
    yield* until(
      "the client has a node",
      Effect.map(nodes, ({ length }) => length > 0)
    )
    expect(yield* nodes).toEqual([own.address])
  })
)
