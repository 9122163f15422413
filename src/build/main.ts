/**
 * Builds the package into `dist`: the edition for Effect 3 with the command, and beside it that for Effect 4;
 * `npm run build`. It checks no types, because npm runs it for everybody who installs the git URL: `npm run check` and
 * `npm run build:effect4` do that.
 */
import { rmSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import { editions } from "./editions.js"
import { root } from "./effect4/paths.js"
import { buildV4 } from "./effect4/v4.js"
import { buildLibrary } from "./library.js"
import { node } from "./run.js"

rmSync(join(root, "dist"), { recursive: true, force: true })
const steps = [buildLibrary("tsconfig.build.json", editions.root), node("src/build/command.mjs"), buildV4()]
for (const result of await Promise.allSettled(steps)) {
  if (result.status === "fulfilled") continue
  console.error(String(result.reason))
  process.exitCode = 1
}
