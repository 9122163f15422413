/**
 * `npm run build:effect4`: translates the whole project into `dist-effect4`, where the test suite runs on Effect 4.
 * Unless `--sources` is given, it also checks the types there, and builds a package for Effect 4 only. Exits with 1 if
 * the sources use something that the codemod has no rule for, or do not compile.
 */
import { spawnSync } from "node:child_process"
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import process from "node:process"
import { editions } from "../editions.js"
import { buildLibrary } from "../library.js"
import { node } from "../run.js"
import * as Surface from "./codemod/Surface.js"
import * as excluded from "./excluded.js"
import { manifest } from "./manifest.js"
import { root, target } from "./paths.js"
import * as sources from "./sources.js"

const run = (command: string, ...args: ReadonlyArray<string>) => {
  const { status } = spawnSync(command, args, { cwd: target, stdio: "inherit" })
  if (status !== 0) throw new Error(`${command} ${args.join(" ")} ended with ${status}`)
}

const write = (file: string, content: string | Buffer) => {
  mkdirSync(dirname(join(target, file)), { recursive: true })
  writeFileSync(join(target, file), content)
}

/** Installs the packages, unless the same list is already installed. */
const install = () => {
  const installed = join(target, "node_modules", ".installed.json")
  const wanted = JSON.stringify([manifest.devDependencies, manifest.overrides])
  if (existsSync(installed) && readFileSync(installed, "utf8") === wanted) return
  // `--loglevel=error` hides npm's warnings, since the packages of Effect 4 declare a newer Node.js than they need.
  run("npm", "install", "--no-audit", "--no-fund", "--no-package-lock", "--loglevel=error")
  writeFileSync(installed, wanted)
}

/** Escapes a text for a regular expression. */
const escaped = (text: string) => text.replace(/[/\\^$.*+?()[\]{}|]/g, "\\$&")

const build = async () => {
  // This checks the types of the sources and the examples with the native compiler, which takes a quarter of the time
  // of `tsc`. It runs on one thread, because several threads would each work out the same types.
  run(join(root, "node_modules", ".bin", "tsgo"), "--project", "tsconfig.json", "--singleThreaded")
  await buildLibrary(join(target, "tsconfig.build.json"), editions.alone)
  await node("src/build/command.mjs", join(target, "dist/cli"))
}

for (const folder of ["src", "test", "examples", "dist"]) rmSync(join(target, folder), { recursive: true, force: true })
write("package.json", `${JSON.stringify(manifest, undefined, 2)}\n`)
install()
const surface = Surface.make(target)
const files = ["src", "test", "examples"].flatMap((top) => sources.filesOf(root, top))
const isModule = (file: string) => file.endsWith(".ts")
for (const [file, code] of sources.readAll(root, files.filter(isModule), surface)) write(file, code)
const others = [
  ...files.filter((file) => !isModule(file)),
  // The command's sources are left out, but the map of the source links to its page.
  "src/cli/README.md",
  "README.md",
  "CHANGELOG.md",
  "LICENSE",
  "tsconfig.build.json"
]
for (const file of others) write(file, readFileSync(join(root, file)))
// The tests use their own versions of the functions of @effect/vitest.
const vitest = {
  "@effect/vitest": "test/support/EffectVitest.ts",
  "@effect/vitest/utils": "test/support/EffectVitestUtils.ts"
}
const config = JSON.parse(readFileSync(join(root, "tsconfig.json"), "utf8"))
for (const [name, file] of Object.entries(vitest)) config.compilerOptions.paths[name] = [`./${file}`]
delete config.compilerOptions.plugins
config.include = ["src", "examples"]
write("tsconfig.json", JSON.stringify(config, undefined, 2))
const aliases = Object.entries(vitest).map(
  ([name, file]) => `{ find: /^${name.replaceAll("/", "\\/")}$/, replacement: path("./${file}") }`
)
write(
  "vitest.config.ts",
  readFileSync(join(root, "vitest.config.ts"), "utf8")
    .replace("resolve: { alias }", `resolve: { alias: [...alias, ${aliases.join(", ")}] }`)
    .replace("test: {", `test: { testNamePattern: /^(?!.*(?:${Object.keys(excluded.tests).map(escaped).join("|")}))/s,`)
    // `test/setup.ts` is dropped. It restores what `layer` of @effect/vitest changes in `it`, and the tests' own
    // version of `layer` changes nothing.
    .replace('"./test/setup.ts", ', "")
)
if (!process.argv.includes("--sources")) await build()
