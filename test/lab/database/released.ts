/** Builds `worker.ts` with the last release in place of the sources. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs"
import { join, resolve } from "node:path"
import { pathToFileURL } from "node:url"
import { Effect } from "effect"
import { build, type Plugin } from "esbuild"
import { bundleOf, previous } from "../../support/releasedCode.ts"

const release = bundleOf(previous)

/** The release's one file has each subpath as a namespace. */
const asRelease: Plugin = {
  name: "release",
  setup: ({ onLoad, onResolve }) => {
    onResolve({ filter: /^effect-ghostdb$/ }, () => ({ path: release }))
    onResolve({ filter: /^effect-ghostdb\// }, ({ path }) => ({ path: path.split("/")[1]!, namespace: "subpath" }))
    onLoad({ filter: /./, namespace: "subpath" }, async ({ path }) => {
      const names = Object.keys((await import(pathToFileURL(release).href))[path])
      return { contents: `import { ${path} } from "effect-ghostdb"; export const { ${names} } = ${path}` }
    })
  }
}

/** The worker's file, which is inside the project, where it finds its dependencies. It is removed with the scope. */
export const releasedWorker = Effect.gen(function* () {
  mkdirSync("build", { recursive: true })
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => mkdtempSync(resolve("build", "released-"))),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  )
  const outfile = join(folder, "worker.mjs")
  const options = { bundle: true, format: "esm", platform: "node", packages: "external", logLevel: "error" } as const
  yield* Effect.promise(() =>
    build({ ...options, entryPoints: ["test/lab/database/worker.ts"], outfile, plugins: [asRelease] })
  )
  return outfile
})
