/**
 * Tests the second package as users get it: packed, and installed in an empty folder beside Effect 4. Runs README's first program
 * in TypeScript, the programs of its documents, its examples, the programs written for releases, the contract of test/lab/package,
 * and the command. Given versions of Node.js as arguments, it also runs the programs on those:
 * `npx tsx test/lab/effect4/smoke.ts 20.15 22 24`.
 */
import { deepStrictEqual, match, ok } from "node:assert/strict"
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import process from "node:process"
import { build } from "esbuild"
import { rewrite } from "../../../src/build/effect4/codemod/Rewrite.js"
import * as Surface from "../../../src/build/effect4/codemod/Surface.js"
import { root, target } from "../../../src/build/effect4/paths.js"
import { onBothEditions } from "../../../src/build/effect4/phrases.js"
import { programsOf } from "../../../src/build/programs.js"
import * as support from "../package/support.js"

const folder = support.temporary("effect4")
const succeed = (command: string, args: ReadonlyArray<string>) => support.succeed(command, args, folder)
const bin = (name: string) => join(folder, "node_modules", ".bin", name)

const readme = readFileSync(join(target, "README.md"), "utf8")
const peers = /^npm install effect-ghostdb@1 (.*)$/m.exec(readme)?.[1]?.split(" ") ?? []
const program = /^```ts\n(.*?)^```$/ms.exec(readme)?.[1] ?? ""
deepStrictEqual(peers, ["effect@4", "@effect/platform-node@4"])
ok(program.includes("GhostDBLive("))

const packed = await support.succeed("npm", ["pack", "--json", "--pack-destination", folder], target)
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

writeFileSync(join(folder, "package.json"), JSON.stringify({ private: true, type: "module" }))
await succeed("npm", ["install", ...support.quiet, join(folder, filename), ...peers])
/** The compiler, and what the guide's programs import besides the peers. */
const tools = ["typescript@5", "@types/node@20", "ioredis@5", "@effect/sql-pg@4", "kysely@0.27"]
await succeed("npm", ["install", ...support.quiet, "--save-dev", ...tools])
writeFileSync(join(folder, "quote.ts"), program)
const options = ["--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022", "--types", "node"]
await succeed(bin("tsc"), [...options, "quote.ts"])

/** Words of Effect 3 that someone who knows only Effect 4 would look for in vain. */
const foreign =
  /@effect\/(platform(?!-node)|experimental|schema)|install-effect@3|Effect 3\.\d|Effect\.(fork|async|catchAll|zipRight)\b/

/** The programs in the package, by the name under which they are written into the folder. */
const programs = new Map<string, string>()
/** Those that only have to compile: the examples of comments, and a Worker. */
const compiled = new Map<string, string>()
for (const { path } of files as ReadonlyArray<{ readonly path: string }>) {
  if (!/^(README|src\/.*|examples\/.*)\.(md|ts)$/.test(path)) continue
  const text = readFileSync(join(target, path), "utf8")
  if (path !== onBothEditions) ok(!text.includes("ParseError"), `${path} names an error of Effect 3`)
  const name = path.replace(/\W/g, "-")
  if (path.endsWith(".md")) {
    if (path !== onBothEditions) deepStrictEqual(text.match(foreign), null, path)
    for (const { blocks } of programsOf(text)) programs.set(`${name}-${programs.size}`, blocks.join("\n"))
  } else if (path.startsWith("src/")) {
    for (const [, code = ""] of text.matchAll(/^ *\* @example\n(.*?)(?=^ *\*\/$|^ *\* @)/gms)) {
      compiled.set(`${name}-${compiled.size}`, `${code.replace(/^ *\* ?/gm, "")}\nexport {}\n`)
    }
  } else if (path === "examples/edge-worker.ts") compiled.set(name, text)
  // Those in folders have tests, which the suite runs.
  else if (dirname(path) === "examples") programs.set(name, text)
}
const surface = Surface.make(target)
for (const release of ["0.1.0-61ab8d7", "0.1.0-450521b", "0.1.0-7e3bb5f", "0.2.0-8f2ed6e"]) {
  const program = readFileSync(join(root, "test/released", release, "program.ts"), "utf8")
  const { problems, text } = rewrite("program.ts", program, surface)
  deepStrictEqual(problems, [])
  programs.set(`released-${release.replace(/\W/g, "-")}`, `${text}\nEffect.runPromise(program)\n`)
}
ok(programs.size > 20 && compiled.size > 10)
for (const [name, code] of [...programs, ...compiled]) writeFileSync(join(folder, `${name}.ts`), code)
await succeed(bin("tsc"), [...options, ...[...programs.keys(), ...compiled.keys()].map((name) => `${name}.ts`)])

for (const file of ["runtime.contract.ts", "entries/live.ts"]) {
  const { problems, text } = rewrite(file, readFileSync(join(root, "test/lab/package", file), "utf8"), surface)
  deepStrictEqual(problems, [])
  mkdirSync(dirname(join(folder, file)), { recursive: true })
  writeFileSync(join(folder, file), text)
}
await build({
  absWorkingDir: folder,
  entryPoints: ["entries/live.ts"],
  outfile: "live.mjs",
  bundle: true,
  packages: "external",
  format: "esm",
  target: "es2022"
})
// Nothing listens there.
writeFileSync(join(folder, "dead.conf"), "127.0.0.1:1")

/** The binary from the npm packages that contain Node.js. */
const nodeBinary = async (version: string): Promise<string> => {
  const name = `node-${process.platform}-${process.arch}`
  const path = support.temporary("node")
  await support.succeed("npm", ["install", ...support.quiet, "--ignore-scripts", `${name}@${version}`], path)
  return join(path, "node_modules", name, "bin", "node")
}

await support.serving(folder, ["--port", "0", "--file", "gdb.conf"], async () => {
  for (const node of [process.execPath, ...(await Promise.all(process.argv.slice(2).map(nodeBinary)))]) {
    // Log lines come first.
    const lines = (await succeed(node, ["live.mjs", "gdb.conf", "dead.conf"])).trim().split("\n")
    const { checks, failed } = JSON.parse(lines.at(-1) ?? "")
    deepStrictEqual(failed, [])
    match(await succeed(node, ["quote.js"]), support.firstOutput)
    console.log(`Node.js ${(await succeed(node, ["--version"])).trim()}: README's first program and ${checks} checks`)
  }
  // For the programs that read no nodes file.
  const listed = readFileSync(join(folder, "gdb.conf"), "utf8").match(/^[^#\s]+/gm) ?? []
  const env = { GHOSTDB_NODES: listed.join(",") }
  for (const name of programs.keys()) await support.succeed(process.execPath, [`${name}.js`], folder, env)
  console.log(
    `${programs.size} programs run, of its documents, its examples and releases, and ${compiled.size} more compile`
  )
  match(await succeed("npx", ["ghostdb", "get", "quote:AMZN"]), /"price":3107\.3/)
  match(await succeed("npx", ["ghostdb", "delete", "quote:AMZN"]), /^REMOVED$/m)
})
console.log(`${filename}: README's first program and the command run beside ${peers.join(" and ")}`)
