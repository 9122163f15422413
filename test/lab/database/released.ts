/** Builds `worker.ts` with the previous release in place of the sources. */
import { mkdtempSync, rmSync } from "node:fs"
import { join, resolve } from "node:path"
import { Effect } from "effect"
import { build } from "esbuild"
import { folderOf, packageIn, previous } from "../../support/releasedCode.ts"

/** The worker's file, which is inside the project, where it finds its dependencies. It is removed with the scope. */
export const releasedWorker = Effect.gen(function* () {
  const plugins = [packageIn(folderOf(previous))]
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => mkdtempSync(resolve("build", "released-"))),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  )
  const outfile = join(folder, "worker.mjs")
  const options = { bundle: true, format: "esm", platform: "node", packages: "external", logLevel: "error" } as const
  yield* Effect.promise(() => build({ ...options, entryPoints: ["test/lab/database/worker.ts"], outfile, plugins }))
  return outfile
})
