/** A copy of the package that is bundled with an `ioredis` of its own. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { Effect } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { build } from "esbuild"
import { Redis as Client, Cluster } from "ioredis"

const root = fileURLToPath(new URL("../..", import.meta.url))

export const installed = { Redis, Client, Cluster }

export type Copy = typeof installed

/** Loads a copy of the package and of `ioredis`, whose code may be changed. */
export const loadCopy = Effect.fnUntraced(function* (change: (code: string) => string = (code) => code) {
  mkdirSync(join(root, "build"), { recursive: true })
  // The test runner leaves the modules in such a folder to Node.js.
  const folder = mkdtempSync(join(root, "build", "tests-ioredis-"))
  yield* Effect.addFinalizer(() => Effect.sync(() => rmSync(folder, { recursive: true })))
  const outfile = join(folder, "changed.mjs")
  const contents = 'export * as Redis from "./src/redis/Redis.ts"; export { Redis as Client, Cluster } from "ioredis"'
  yield* Effect.promise(() =>
    build({
      absWorkingDir: root,
      stdin: { contents, resolveDir: root },
      outfile,
      bundle: true,
      format: "esm",
      platform: "node",
      logLevel: "error",
      external: ["effect"],
      banner: {
        js: 'import { createRequire as requireFrom } from "node:module"; const require = requireFrom(import.meta.url)'
      },
      plugins: [
        {
          name: "change",
          setup: ({ onLoad }) =>
            onLoad({ filter: /node_modules.ioredis.built.*\.js$/ }, ({ path }) => ({
              contents: change(readFileSync(path, "utf8"))
            }))
        }
      ]
    })
  )
  return yield* Effect.promise((): Promise<Copy> => import(outfile))
})
