/** Copies of the package, each bundled with an `ioredis` of its own. */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { Effect } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { build } from "esbuild"
import { AbstractConnector, Redis as Client, Cluster, SentinelConnector } from "ioredis"

const root = fileURLToPath(new URL("../..", import.meta.url))

export const installed = { Redis, AbstractConnector, Client, Cluster, SentinelConnector }

export type Copy = typeof installed

/** Loads a copy of the package, with the `ioredis` of that name or path, whose code may be changed. */
export const loadWith = Effect.fnUntraced(function* (
  ioredis: string,
  change: (code: string) => string = (code) => code
) {
  mkdirSync(join(root, "build"), { recursive: true })
  // The test runner leaves the modules in such a folder to Node.js.
  const folder = mkdtempSync(join(root, "build", "tests-ioredis-"))
  yield* Effect.addFinalizer(() => Effect.sync(() => rmSync(folder, { recursive: true })))
  const outfile = join(folder, "changed.mjs")
  const contents =
    'export * as Redis from "./src/redis/Redis.ts"; export { AbstractConnector, Redis as Client, Cluster, SentinelConnector } from "ioredis"'
  yield* Effect.promise(() =>
    build({
      absWorkingDir: root,
      stdin: { contents, resolveDir: root },
      outfile,
      bundle: true,
      format: "esm",
      platform: "node",
      logLevel: "error",
      alias: { ioredis },
      external: ["effect"],
      banner: {
        js: 'import { createRequire as requireFrom } from "node:module"; const require = requireFrom(import.meta.url)'
      },
      plugins: [
        {
          name: "change",
          setup: ({ onLoad }) =>
            onLoad({ filter: /node_modules.ioredis6?.built.*\.js$/ }, ({ path }) => ({
              contents: change(readFileSync(path, "utf8"))
            }))
        }
      ]
    })
  )
  return yield* Effect.promise((): Promise<Copy> => import(outfile))
})

/** The folder of a major version. The edition for Effect 4 installs only version 6, and finds the other one above it. */
export const folderOf = (major: number): string => {
  const folders = ["node_modules/ioredis", "node_modules/ioredis6", "../node_modules/ioredis"]
  const found = folders.find((folder) => {
    const manifest = join(root, folder, "package.json")
    return existsSync(manifest) && JSON.parse(readFileSync(manifest, "utf8")).version.startsWith(`${major}.`)
  })
  if (found === undefined) throw new Error(`ioredis ${major} is not installed`)
  return join(root, found)
}

/** A copy of the package for each major version of `ioredis`. */
export const loadBoth = Effect.forEach([5, 6], (major) => loadWith(folderOf(major)))
