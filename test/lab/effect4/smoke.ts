/**
 * Tests `effect-ghostdb/v4` as users get it: packed, and installed beside the newest Effect 4. It runs the programs of
 * the documents and the programs written for releases, and tests with the real `@effect/vitest`. It also
 * tries the package of this edition alone. It needs `npm run build:tarball` and `npm run build:effect4`.
 */
import { deepStrictEqual, match, ok } from "node:assert/strict"
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import process from "node:process"
import { build } from "esbuild"
import { rewrite } from "../../../src/build/effect4/codemod/Rewrite.js"
import * as Surface from "../../../src/build/effect4/codemod/Surface.js"
import { root, target } from "../../../src/build/effect4/paths.js"
import { importingRoot, importingV4 } from "../../../src/build/imports.js"
import { needsDatabase, programsOf, suitesOf } from "../../docs/programs.js"
import { published } from "../../docs/snippets.js"
import * as support from "../package/support.js"
import * as tools from "../package/tools.js"

const [folder, alone] = [support.temporary("effect4"), support.temporary("effect4-alone")]
process.on("exit", () => [folder, alone].forEach((path) => rmSync(path, { recursive: true })))
const succeed = (command: string, args: ReadonlyArray<string>) => support.succeed(command, args, folder)

/** The newest packages of Effect 4 ask for a newer Node.js than this package, and npm would choose older ones. */
const node = await tools.node("24")
const env = { PATH: `${dirname(node)}:${process.env.PATH}` }

const install = (cwd: string, ...packages: ReadonlyArray<string>) => {
  writeFileSync(join(cwd, "package.json"), JSON.stringify({ private: true, type: "module" }))
  // Without `--prefer-offline`, npm asks the registry which versions are the newest.
  return support.succeed("npm", ["install", "--no-audit", "--no-fund", "effect@4", ...packages], cwd, env)
}

const packed = await support.succeed("npm", ["pack", "--json", "--pack-destination", alone], target)
const [{ filename, files }] = JSON.parse(packed.slice(packed.search(/^\[/m)))
const others = files.filter(
  ({ path }: { readonly path: string }) =>
    !/^(dist|src|examples)\/|^(package\.json|README\.md|CHANGELOG\.md|LICENSE)$/.test(path)
)
deepStrictEqual(others, [])
for (const { path } of files.filter(({ path }: { readonly path: string }) => path.endsWith(".md"))) {
  for (const [, link = ""] of readFileSync(join(target, path), "utf8").matchAll(
    /(?<!!\[[^\]]*)\]\(([^)\s#:]+)[^):]*\)/g
  )) {
    const to = join(dirname(path), link)
    ok(existsSync(join(target, to)) && !to.startsWith("test/"), `${path} links to ${link}, which is not published`)
  }
}

await install(alone, `./${filename}`)
const pasted = support.firstProgram(4)
writeFileSync(join(alone, "pasted.ts"), pasted)
writeFileSync(join(alone, "root.ts"), importingRoot(pasted))
await support.compile(alone, ["pasted.ts", "root.ts"])
await support.serving(alone, ["--port", "0"], async () => {
  for (const file of ["pasted.js", "root.js"]) {
    match(await support.succeed(process.execPath, [file], alone), support.firstOutput)
  }
})
console.log(`${filename}: README's program with a store runs`)

/** What the guide's programs import besides Effect. */
const imported = [
  "@effect/platform-node@4",
  "@effect/sql-pg@4",
  "@types/pg@8",
  "drizzle-orm@0.45",
  "ioredis@5",
  "kysely@0.27",
  "pg@8",
  "postgres@3",
  "@effect/vitest@4",
  "vitest@5"
]
await install(folder, support.tarball, ...imported)
await support.checkWrongImports(folder, 4, [process.execPath])

const { metafile } = await build({
  stdin: { contents: `export * from "effect-ghostdb/v4"`, resolveDir: folder },
  bundle: true,
  format: "esm",
  platform: "node",
  metafile: true,
  write: false
})
const bundled = Object.keys(metafile.inputs).filter((path) => path.includes("node_modules/effect-ghostdb/"))
ok(bundled.length > 100 && bundled.every((path) => path.includes("/dist/v4/")), "a bundle has both editions")

/** The programs in the package, by the name under which they are written into the folder. */
const programs = new Map<string, string>()
/** The files that `@effect/vitest` runs. */
const suites = new Map<string, string>()
/** Those that only have to compile: the examples of comments. */
const compiled = new Map<string, string>()
const nameOf = (path: string) => path.replace(/\W/g, "-")
const translated = (path: string) => importingV4(readFileSync(join(target, path), "utf8"))

// The blocks of the documents are pasted as they stand.
for (const path of published()) {
  const text = readFileSync(join(root, path), "utf8")
  for (const { blocks, line } of programsOf(text)) programs.set(`${nameOf(path)}-${line}`, blocks.join("\n"))
  for (const { blocks, line } of suitesOf(text)) suites.set(`${nameOf(path)}-${line}.test`, blocks.join("\n"))
}
for (const path of readdirSync(join(target, "src"), { recursive: true, encoding: "utf8" })) {
  if (!path.endsWith(".ts")) continue
  const text = translated(join("src", path))
  ok(!text.includes("ParseError"), `${path} names an error of Effect 3`)
  for (const [, code = ""] of text.matchAll(/^ *\* @example\n(.*?)(?=^ *\*\/$|^ *\* @)/gms)) {
    compiled.set(`${nameOf(path)}-${compiled.size}`, `${code.replace(/^ *\* ?/gm, "")}\nexport {}\n`)
  }
}
const surface = Surface.make(target)
for (const release of [
  "0.1.0-61ab8d7",
  "0.1.0-450521b",
  "0.1.0-7e3bb5f",
  "0.2.0-8f2ed6e",
  "0.3.0-7b125c3",
  "0.4.0-65f182a",
  "0.5.0-1e3acdd",
  "0.6.0-f53ebfb",
  "0.7.0-78c141e",
  "0.8.0-c0bb0de",
  "0.9.0-793bfd2",
  "0.10.0-e14565d",
  "0.11.0-68d9281"
]) {
  const program = readFileSync(join(root, "test/released", release, "program.ts"), "utf8")
  const { problems, text } = rewrite("program.ts", program, surface)
  deepStrictEqual(problems, [])
  programs.set(`released-${release.replace(/\W/g, "-")}`, `${importingV4(text)}\nEffect.runPromise(program)\n`)
  // A program for this edition alone needs no translation.
  const own = join(root, "test/released", release, "program-v4.ts")
  if (!existsSync(own)) continue
  const code = readFileSync(own, "utf8")
  programs.set(`released-${release.replace(/\W/g, "-")}-v4`, `${code}\nEffect.runPromise(program)\n`)
}
ok(programs.size > 20 && compiled.size > 10)
for (const path of [
  "test/test-clock.test.ts",
  "test/json-codecs.test.ts",
  "test/adapters/KeyValueStore.test.ts",
  "test/adapters/Persistence.test.ts"
]) {
  suites.set(`${nameOf(path)}.test`, translated(path))
}
const all = [...programs, ...suites, ...compiled]
for (const [name, code] of all) writeFileSync(join(folder, `${name}.ts`), code)
const written = all.map(([name]) => `${name}.ts`)
await support.compile(folder, ["--exactOptionalPropertyTypes", "false", ...written], "tsc")

const effect = `Effect ${support.versionOf(folder, "effect")}`
const tested = await support.succeed(node, ["node_modules/vitest/vitest.mjs", "run", ".test.ts"], folder, {
  NO_COLOR: "1"
})
match(tested, new RegExp(`Test Files +${suites.size} passed`))
console.log(`${effect}: ${/(?<=Tests +)\d+/.exec(tested)} tests pass with @effect/vitest`)

await support.serving(folder, ["--port", "0", "--file", "gdb.conf"], async () => {
  // For the programs that read no nodes file.
  const listed = readFileSync(join(folder, "gdb.conf"), "utf8").match(/^[^#\s]+/gm) ?? []
  for (const [name, code] of programs) {
    if (needsDatabase(code)) continue
    await support.succeed(process.execPath, [`${name}.js`], folder, { GHOSTDB_NODES: listed.join(",") })
  }
  console.log(
    `${effect}: ${programs.size} programs run, of the documents and releases, and ${compiled.size} more compile`
  )
  // README's program with a store runs once more, since its entry may have ended.
  const [quote] = [...programs].find(([name, code]) => name.startsWith("README") && code.includes('"quote"')) ?? []
  await succeed(process.execPath, [`${quote}.js`])
  match(await succeed("npx", ["ghostdb", "get", "quote:AMZN"]), /"price":3107\.3/)
  match(await succeed("npx", ["ghostdb", "delete", "quote:AMZN"]), /^REMOVED$/m)
})
