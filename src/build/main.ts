/**
 * Builds the package into `dist`: the edition for Effect 3 with the command, and beside it that for Effect 4;
 * `npm run build`. It checks no types, because npm runs it for everybody who installs the git URL: `npm run check` and
 * `npm run build:effect4` do that.
 */
import { rmSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import { root } from "./effect4/paths.js"
import { buildV4 } from "./effect4/v4.js"
import { compile, node } from "./run.js"

const buildRoot = async () => {
  await compile("tsconfig.build.json")
  await Promise.all([node("src/build/entries.mjs"), node("src/build/command.mjs")])
}

rmSync(join(root, "dist"), { recursive: true, force: true })
for (const result of await Promise.allSettled([buildRoot(), buildV4()])) {
  if (result.status === "fulfilled") continue
  console.error(String(result.reason))
  process.exitCode = 1
}
