/** Compiles the sources with `tsc`, to measure what users run, without what TypeScript loaders add to each function. */
import { execFile } from "node:child_process"
import { createHash } from "node:crypto"
import { existsSync } from "node:fs"
import { mkdir, mkdtemp, readdir, readFile, rename, rm, symlink, writeFile } from "node:fs/promises"
import { dirname, join, relative } from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { promisify } from "node:util"
import { Effect, type Scope } from "effect"
import ts from "typescript"
import { rewrite } from "../../../src/build/effect4/codemod/Rewrite.js"
import * as Surface from "../../../src/build/effect4/codemod/Surface.js"
import { manifest } from "../../../src/build/effect4/manifest.js"
import type * as Entries from "../../support/entries.ts"

/** This project. */
export const root = fileURLToPath(new URL("../../..", import.meta.url))

export const buildPackage = (): Promise<unknown> => promisify(execFile)("npm", ["run", "build"], { cwd: root })

/** The folder of Effect 4. */
export const effect4 = join(root, "node_modules", "effect4")

const bench = "test/lab/bench"

/** The measured code of the tables is always this project's, so that two checkouts are measured alike. */
const ownFolders = [`${bench}/budget`, `${bench}/calls`, `${bench}/limits`, `${bench}/service`]

/** The folder of a checkout's modules that are written for Effect 4. */
const ownModulesOf = (checkout: string): string => join(checkout, "src/effect4")

const caches = join(root, "node_modules", ".cache")

/** A new folder that finds this project's packages. Removed with the scope. */
export const temporary: Effect.Effect<string, never, Scope.Scope> = Effect.acquireRelease(
  Effect.promise(async () => {
    await mkdir(caches, { recursive: true })
    return mkdtemp(join(caches, "effect-ghostdb-bench-"))
  }),
  (directory) => Effect.promise(() => rm(directory, { recursive: true, force: true }))
)

/** Gives the text that `make` has made of the same inputs in an earlier run, so that only changed modules cost time. */
const remembered = async (inputs: ReadonlyArray<unknown>, make: () => string): Promise<string> => {
  const file = join(caches, "effect-ghostdb-modules", digestOf(inputs))
  if (existsSync(file)) return readFile(file, "utf8")
  const text = make()
  await mkdir(dirname(file), { recursive: true })
  // Another run must not find half a file.
  await writeFile(`${file}.${process.pid}`, text)
  await rename(`${file}.${process.pid}`, file)
  return text
}

const digestOf = (inputs: ReadonlyArray<unknown>) => createHash("sha256").update(JSON.stringify(inputs)).digest("hex")

/** The digest of all that a translation depends on, apart from its module. */
const codemodVersion = async () => {
  const build = join(root, "src/build")
  const sources = (await readdir(build, { recursive: true })).filter((name) => name.endsWith(".ts")).sort()
  const files = [join(effect4, "package.json"), ...sources.map((name) => join(build, name))]
  return digestOf([ts.version, ...(await Promise.all(files.map((file) => readFile(file, "utf8"))))])
}

/** Gives a function that reads a module as the edition for Effect 4 has it. One named `X.v4.ts` replaces `X.ts`. */
const translator = () => {
  const version = codemodVersion()
  let surface: ReturnType<typeof Surface.ofEffect> | undefined
  return async (checkout: string, file: string) => {
    const replacements = [
      join(ownModulesOf(checkout), relative("src", file)),
      join(checkout, file.replace(/\.ts$/, ".v4.ts"))
    ]
    const replacement = replacements.find((path) => existsSync(path))
    if (replacement !== undefined) return readFile(replacement, "utf8")
    const source = await readFile(join(checkout, file), "utf8")
    return remembered([await version, file, source], () => {
      surface ??= Surface.ofEffect(effect4)
      return rewrite(file, source, surface).text
    })
  }
}

/**
 * A directory with the compiled package and benchmark of a checkout, where "effect-ghostdb" resolves to that package,
 * and all other packages to those of this project. On Effect 4, only the code in {@link ownFolders} runs.
 * Removed with the scope.
 */
export const compiled = (checkout: string, effect: 3 | 4 = 3): Effect.Effect<string, never, Scope.Scope> =>
  Effect.tap(temporary, (directory) =>
    Effect.promise(async () => {
      const { config } = ts.readConfigFile(join(checkout, "tsconfig.json"), ts.sys.readFile)
      const { options } = ts.convertCompilerOptionsFromJson(config.compilerOptions, checkout)
      const compilerOptions = { ...options, module: ts.ModuleKind.ES2022 }
      const read = effect === 4 ? translator() : (from: string, file: string) => readFile(join(from, file), "utf8")
      const folders = [
        ...(effect === 4 ? [["src", ownModulesOf(checkout)]] : []),
        ...["src", bench, "test/support"].map((folder) => [folder, join(checkout, folder)]),
        ...ownFolders.map((folder) => [folder, join(root, folder)])
      ]
      for (const [folder = "", place = ""] of folders) {
        for (const name of await readdir(place, { recursive: true })) {
          if (!name.endsWith(".ts") || name.endsWith(".d.ts") || /^(build|effect4)\//.test(name)) continue
          const source = await read(ownFolders.includes(folder) ? root : checkout, `${folder}/${name}`)
          const target = join(directory, folder, name.replace(/\.ts$/, ".js"))
          await mkdir(dirname(target), { recursive: true })
          const emit = () => ts.transpileModule(source, { compilerOptions, fileName: name }).outputText
          await writeFile(target, await remembered([ts.version, config.compilerOptions, name, source], emit))
        }
      }
      const { entries }: typeof Entries = await import(pathToFileURL(join(checkout, "test/support/entries.ts")).href)
      const exports = entries.map(({ name, source }) => [name, `./${source.replace(/\.ts$/, ".js")}`])
      await writeFile(
        join(directory, "package.json"),
        JSON.stringify({ name: "effect-ghostdb", type: "module", exports: Object.fromEntries(exports) })
      )
      // Bun would otherwise follow the `paths` of this project's tsconfig.json, which lead to its sources.
      await writeFile(join(directory, "tsconfig.json"), "{}")
      if (effect === 4) {
        await mkdir(join(directory, "node_modules"))
        await symlink(effect4, join(directory, "node_modules", "effect"), "junction")
      }
    })
  )

/**
 * Installs Effect 4's driver for PostgreSQL and its HTTP server in a {@link compiled} directory. This project cannot have
 * them among its own packages, because Effect 3's have the same names.
 */
export const installPackages = (directory: string): Effect.Effect<void> =>
  Effect.promise(async () => {
    const { "@effect/platform-node": platform, "@effect/sql-pg": driver } = manifest.devDependencies
    // The server would otherwise get the newest of its shared modules, which may need a later Effect.
    const packages = [`sql-pg@${driver}`, `platform-node@${platform}`, `platform-node-shared@${platform}`]
    const flags = ["--no-save", "--legacy-peer-deps", "--prefer-offline", "--no-audit", "--no-fund"]
    await promisify(execFile)("npm", [
      "install",
      "--prefix",
      join(directory, bench),
      ...flags,
      ...packages.map((name) => `@effect/${name}`)
    ])
  })

/** A script of the benchmark in a {@link compiled} directory. */
export const scriptIn = (directory: string, name: string): string => join(directory, bench, `${name}.js`)
