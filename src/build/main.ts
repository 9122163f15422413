/**
 * `npm run build`: builds the library for Effect 3, the `ghostdb` command and the library for Effect 4 into `dist`. It
 * checks no types, because npm runs it for everybody who installs from the git URL. `npm run check` and
 * `npm run build:effect4` check them.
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
