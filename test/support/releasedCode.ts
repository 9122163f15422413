/**
 * Other builds of the package, which laboratories compare with the sources or run beside them. The previous release is
 * built from git's history when it is first needed, so no test of the default stages may ask for it.
 */
import { execFileSync } from "node:child_process"
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs"
import { createRequire } from "node:module"
import { join, resolve } from "node:path"
import { pathToFileURL } from "node:url"
import type { Plugin } from "esbuild"

/** The previous release. */
export const previous = "0.13.0"

const commit = "57e61cf3"

/** The folder gets its name only when it is whole. It has no `node_modules`, so it imports this project's Effect. */
const buildRelease = (folder: string): void => {
  console.error(`Building ${previous} from commit ${commit}. A shallow clone needs \`git fetch --unshallow\` first.`)
  mkdirSync("build", { recursive: true })
  const checkout = mkdtempSync(`${folder}-`)
  const run = (cwd: string, command: string, ...args: ReadonlyArray<string>) =>
    execFileSync(command, args, { cwd, stdio: ["ignore", "ignore", "inherit"] })
  try {
    run(".", "git", "archive", "--output", join(checkout, "release.tar"), commit)
    run(checkout, "tar", "-xf", "release.tar")
    run(checkout, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error")
    run(checkout, process.execPath, "src/build/main.ts")
    const built = join(checkout, "package")
    mkdirSync(built)
    for (const path of ["package.json", "dist"]) renameSync(join(checkout, path), join(built, path))
    renameSync(built, folder)
  } finally {
    rmSync(checkout, { recursive: true })
  }
}

/** The folder of a package that an argument names: the version of the previous release, or the folder of a checkout. */
export const folderOf = (name: string): string => {
  if (name !== previous) return resolve(name)
  const folder = resolve("build", `release-${previous}`)
  if (!existsSync(folder)) buildRelease(folder)
  return folder
}

const fileOf = (folder: string, specifier: string) => createRequire(join(folder, "package.json")).resolve(specifier)

/** Imports an entry point of the previous release, such as `effect-ghostdb/Redis`. */
export const importReleased = <Module>(specifier: string): Promise<Module> =>
  import(pathToFileURL(fileOf(folderOf(previous), specifier)).href)

/** Makes esbuild take the imports of `effect-ghostdb` from the package in a folder. */
export const packageIn = (folder: string): Plugin => ({
  name: "package",
  setup: ({ onResolve }) =>
    onResolve({ filter: /^effect-ghostdb(\/|$)/ }, ({ path }) => ({ path: fileOf(folder, path) }))
})
