/**
 * Tries the packed editions at the ends of their ranges of versions, where the suite does not run: `npm run test:ends`,
 * after `npm run build` and `npm run build:effect4`. The programs in `test/lab/ends` check what the package assumes of
 * Effect's behaviour, which types do not show. The suite has the other ends: Effect 3.22 and 4.1.0.
 */
import { readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import { build } from "esbuild"
import { root, target } from "../../../src/build/effect4/paths.js"
import * as support from "./support.js"

const ends = [
  // These are the first versions that have a rate limiter.
  {
    edition: root,
    packages: ["effect@3.19.5", "@effect/platform@0.93.3", "@effect/experimental@0.57.4", "@effect/sql@0.48.0"]
  },
  { edition: target, packages: ["effect@4", "fast-check@3"] }
]

const programs = ["limiter", "transaction"]

const tryEnd = async ({ edition, packages }: (typeof ends)[number], folder: string) => {
  const packed = await support.succeed("npm", ["pack", "--json", "--ignore-scripts", edition], folder)
  const [{ filename }] = JSON.parse(packed.slice(packed.search(/^\[/m)))
  writeFileSync(join(folder, "package.json"), JSON.stringify({ private: true, type: "module" }))
  // Without `--prefer-offline`, npm asks the registry which versions are the newest.
  const options = ["--no-audit", "--no-fund", "--ignore-scripts"]
  await support.succeed("npm", ["install", ...options, `./${filename}`, ...packages], folder)
  await build({
    absWorkingDir: edition,
    entryPoints: programs.map((name) => `test/lab/ends/${name}.ts`),
    outdir: folder,
    bundle: true,
    packages: "external",
    // The paths in the project's tsconfig.json would lead to the sources instead of the installed package.
    tsconfigRaw: {},
    format: "esm",
    platform: "node"
  })
  const { version } = JSON.parse(readFileSync(join(folder, "node_modules/effect/package.json"), "utf8"))
  for (const name of programs) {
    // Log lines come first.
    const lines = (await support.succeed(process.execPath, [`${name}.js`], folder)).trim().split("\n")
    console.log(`Effect ${version}: ${lines.at(-1)}`)
  }
}

await Promise.all(
  ends.map(async (end) => {
    const folder = support.temporary("ends")
    try {
      await tryEnd(end, folder)
    } catch (error) {
      console.error(`Beside ${end.packages.join(", ")}:`, error)
      process.exitCode = 1
    } finally {
      rmSync(folder, { recursive: true, force: true })
    }
  })
)
