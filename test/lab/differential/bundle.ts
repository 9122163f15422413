/** Bundles the worker with the package under test, so that each seed's process starts quickly. */
import { existsSync } from "node:fs"
import { join, resolve } from "node:path"
import { fileURLToPath } from "node:url"
import { build, type Plugin } from "esbuild"
import { bundleOf, isRelease } from "../../support/releasedCode.ts"

const root = fileURLToPath(new URL("../../..", import.meta.url))

/** Puts a release on record, or the sources of another checkout, in the place of `subject.ts`. */
const replacing = (other: string): Plugin => {
  const source = (file: string) => JSON.stringify(resolve(other, "src", file))
  // Up to 0.8.0, the outbox lies in the cache layer's folder.
  const outbox = existsSync(resolve(other, "src/outbox")) ? "outbox" : "cache/outbox"
  const contents = isRelease(other)
    ? `export { Outbox, Redis, Transactions } from ${JSON.stringify(bundleOf(other))}`
    : `export { Transactions } from ${source("index.ts")}
       export * as Outbox from ${source(`${outbox}/Outbox.ts`)}
       export * as Redis from ${source("redis/Redis.ts")}`
  return {
    name: "subject",
    setup: ({ onLoad }) => onLoad({ filter: /differential.subject\.ts$/ }, () => ({ contents, resolveDir: root }))
  }
}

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
    logLevel: "error",
    plugins: other === undefined ? [] : [replacing(other)],
    // An alias is resolved from here, so another checkout gets the same copies as the programs.
    alias: { effect: "effect", ioredis: "ioredis" },
    // The drivers are CommonJS.
    banner: {
      js: 'import { createRequire as requireFrom } from "node:module"; const require = requireFrom(import.meta.url)'
    }
  })
  return outfile
}
