/**
 * Runs `greeting.ts` on three nodes that live as long as it does; `npm run greeting`. They listen on free ports, and
 * their `gdb.conf` is in a temporary folder, so that nodes and files of your own are left alone.
 */

import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { Effect, FileSystem } from "effect"
import { NodeServer } from "effect-ghostdb"

const main = Effect.gen(function* () {
  const fs = yield* FileSystem.FileSystem
  const nodes = yield* NodeServer.cluster({ nodes: 3 })
  const home = process.cwd()
  process.chdir(yield* fs.makeTempDirectoryScoped({ prefix: "ghostdb-" }))
  yield* Effect.addFinalizer(() => Effect.sync(() => process.chdir(home)))
  yield* fs.writeFileString("gdb.conf", nodes.map(({ address }) => address).join("\n"))
  yield* Effect.promise(() => import("./greeting.ts"))
})

main.pipe(Effect.scoped, Effect.provide(NodeServices.layer), NodeRuntime.runMain)
