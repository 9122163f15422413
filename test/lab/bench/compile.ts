/** Compiles the sources with `tsc`, to measure what users run, without what TypeScript loaders add to each function. */
import { execFile } from "node:child_process"
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises"
import { dirname, join } from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { promisify } from "node:util"
import { Effect, type Scope } from "effect"
import ts from "typescript"
import type * as Entries from "../../support/entries.js"

/** This project. */
export const root = fileURLToPath(new URL("../../..", import.meta.url))

/** Builds the package, and returns the URL of the file that Node.js loads for it. */
export const built = async (): Promise<string> => {
  await promisify(execFile)("npm", ["run", "build"], { cwd: root })
  const { exports } = JSON.parse(await readFile(join(root, "package.json"), "utf8"))
  return pathToFileURL(join(root, exports["."].node)).href
}

/**
 * A directory with the compiled package and benchmark of a checkout, where "effect-ghostdb" resolves to that package,
 * and all other packages to those of this project. Removed with the scope.
 */
export const compiled = (checkout: string): Effect.Effect<string, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const caches = join(root, "node_modules", ".cache")
      await mkdir(caches, { recursive: true })
      const directory = await mkdtemp(join(caches, "effect-ghostdb-bench-"))
      const { config } = ts.readConfigFile(join(checkout, "tsconfig.json"), ts.sys.readFile)
      const { options } = ts.convertCompilerOptionsFromJson(config.compilerOptions, checkout)
      const compilerOptions = { ...options, module: ts.ModuleKind.ES2022 }
      for (const folder of ["src", "test/lab/bench", "test/support"]) {
        for (const name of await readdir(join(checkout, folder), { recursive: true })) {
          if (!name.endsWith(".ts") || name.endsWith(".d.ts")) continue
          const source = await readFile(join(checkout, folder, name), "utf8")
          const target = join(directory, folder, name.replace(/\.ts$/, ".js"))
          await mkdir(dirname(target), { recursive: true })
          await writeFile(target, ts.transpileModule(source, { compilerOptions, fileName: name }).outputText)
        }
      }
      const { entries }: typeof Entries = await import(pathToFileURL(join(checkout, "test/support/entries.ts")).href)
      const exports = entries.map(({ name, source }) => [name, `./${source.replace(/\.ts$/, ".js")}`])
      await writeFile(
        join(directory, "package.json"),
        JSON.stringify({ name: "effect-ghostdb", type: "module", exports: Object.fromEntries(exports) })
      )
      return directory
    }),
    (directory) => Effect.promise(() => rm(directory, { recursive: true, force: true }))
  )

/** A script of the benchmark in a {@link compiled} directory. */
export const scriptIn = (directory: string, name: string): string => join(directory, "test/lab/bench", `${name}.js`)
