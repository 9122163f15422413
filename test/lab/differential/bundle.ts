/** Bundles the worker with the package under test, so that each seed's process starts quickly. */
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { build } from "esbuild"
import { folderOf, packageIn } from "../../support/releasedCode.ts"

const root = fileURLToPath(new URL("../../..", import.meta.url))

/** Writes the worker into a folder, and gives its file. `other` names another package than the sources. */
export const bundle = async (folder: string, other: string | undefined): Promise<string> => {
  const outfile = join(folder, "worker.mjs")
  await build({
    absWorkingDir: root,
    entryPoints: ["test/lab/differential/worker.ts"],
    outfile,
    bundle: true,
    format: "esm",
    platform: "node",
    conditions: ["ghostdb-source"],
    logLevel: "error",
    plugins: other === undefined ? [] : [packageIn(folderOf(other))],
    // An alias is resolved from here, so another checkout gets the same copies as the programs.
    alias: { effect: "effect", ioredis: "ioredis" },
    // The drivers are CommonJS.
    banner: {
      js: 'import { createRequire as requireFrom } from "node:module"; const require = requireFrom(import.meta.url)'
    }
  })
  return outfile
}
