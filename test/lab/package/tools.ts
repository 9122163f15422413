/** Other runtimes and package managers, each installed from the npm registry into a folder that ends with the process. */
import { mkdirSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import * as support from "./support.ts"

const folder = support.temporary("tools")
process.on("exit", () => rmSync(folder, { recursive: true, force: true }))

const tools = new Map<string, Promise<string>>()

const install = async (name: string, packages: ReadonlyArray<string>, script?: string): Promise<string> => {
  const path = join(folder, name)
  mkdirSync(path)
  writeFileSync(join(path, "package.json"), JSON.stringify({ private: true, type: "module" }))
  await support.succeed("npm", ["install", ...support.quiet, "--ignore-scripts", ...packages], path)
  if (script !== undefined) await support.succeed("npm", ["rebuild", script], path)
  return path
}

/** Installs a tool once, and returns its folder. Only the package `script` may run its install script. */
export const tool = (name: string, packages: ReadonlyArray<string>, script?: string): Promise<string> => {
  const path = tools.get(name) ?? install(name, packages, script)
  tools.set(name, path)
  return path
}

/** The program of a package's latest release. */
const binary = async (name: string, script?: string) =>
  join(await tool(name, [`${name}@latest`], script), "node_modules", ".bin", name)

/** The install scripts of these two put the binary for this platform in place. */
export const bun = (): Promise<string> => binary("bun", "bun")
export const pnpm = (): Promise<string> => binary("pnpm", "pnpm")

export const deno = (): Promise<string> => binary("deno")

export const npm = (): Promise<string> => binary("npm")
