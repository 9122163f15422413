/** Puts a copy of the benchmark beside each build of the package, so that all builds are measured by the same code. */
import { execFile } from "node:child_process"
import { cp, mkdir, mkdtemp, rm } from "node:fs/promises"
import { join } from "node:path"
import { promisify } from "node:util"
import { Effect, type Scope } from "effect"

/** This project. */
export const root = join(import.meta.dirname, "../../..")

/** Builds this checkout, since the benchmark measures the code that users run. */
export const buildPackage: Effect.Effect<unknown> = Effect.promise(() =>
  promisify(execFile)(process.execPath, ["src/build/main.ts"], { cwd: root })
)

/** A new folder that finds this project's packages. Removed with the scope. */
export const temporary: Effect.Effect<string, never, Scope.Scope> = Effect.acquireRelease(
  Effect.promise(async () => {
    await mkdir(join(root, "build"), { recursive: true })
    return mkdtemp(join(root, "build", "bench-"))
  }),
  (directory) => Effect.promise(() => rm(directory, { recursive: true, force: true }))
)

/** Copies the built package in one folder to another. */
export const copyPackage = (from: string, to: string): Effect.Effect<unknown> =>
  Effect.forEach(["package.json", "dist"], (path) =>
    Effect.promise(() => cp(join(from, path), join(to, path), { recursive: true }))
  )

const bench = "test/lab/bench"

/**
 * A directory in which the benchmark's imports of `effect-ghostdb` lead to the built package in a folder. Everything else
 * is this project's: Effect, the other libraries, and the sources that nodes run from. Removed with the scope.
 */
export const staged = Effect.fnUntraced(function* (folder: string) {
  const directory = yield* temporary
  yield* copyPackage(folder, directory)
  for (const path of [bench, "test/support", "src"]) {
    yield* Effect.promise(() => cp(join(root, path), join(directory, path), { recursive: true }))
  }
  return directory
})

/** A script of the benchmark in a {@link staged} directory. */
export const scriptIn = (directory: string, name: string): string => join(directory, bench, `${name}.ts`)
