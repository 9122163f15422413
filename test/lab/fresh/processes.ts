/** Builds the programs of the checker's processes, and ends those processes with the run. */
import type { ChildProcess } from "node:child_process"
import { mkdirSync, mkdtempSync, rmSync } from "node:fs"
import { join, relative } from "node:path"
import { fileURLToPath } from "node:url"
import { Effect } from "effect"
import { build, type Plugin } from "esbuild"
import { packageIn } from "../../support/releasedCode.ts"
import { parts, sourceWithout } from "./parts.ts"

export const root = fileURLToPath(new URL("../../..", import.meta.url))

export const folder = Effect.acquireRelease(
  Effect.sync(() => {
    mkdirSync(join(root, "build"), { recursive: true })
    return mkdtempSync(join(root, "build", "fresh-"))
  }),
  (folder) => Effect.sync(() => rmSync(folder, { recursive: true, force: true }))
)

export const children = Effect.acquireRelease(
  Effect.sync(() => new Set<ChildProcess>()),
  (children) => Effect.sync(() => children.forEach((child) => void child.kill("SIGKILL")))
)

const switchOff = (without: string | undefined): Plugin => ({
  name: "without",
  setup: ({ onLoad }) => {
    if (without === undefined) return
    const part = parts[without]
    if (part === undefined) throw new Error(`--without takes one of ${Object.keys(parts).join(", ")}`)
    const contents = sourceWithout(part)
    onLoad({ filter: /\.ts$/ }, ({ path }) =>
      relative(root, path) === part.file ? { contents, loader: "ts" } : undefined
    )
  }
})

/** Gives the function that bundles a program with the package in a folder, and without that part of `parts.ts`. */
export const bundler =
  (without: string | undefined) =>
  async (folder: string, from: string, name: string, program = "user.ts"): Promise<string> => {
    const outfile = join(folder, `${name}.mjs`)
    await build({
      entryPoints: [fileURLToPath(new URL(program, import.meta.url))],
      outfile,
      bundle: true,
      format: "esm",
      platform: "node",
      packages: "external",
      logLevel: "error",
      plugins: [packageIn(from), switchOff(without)]
    })
    return outfile
  }
