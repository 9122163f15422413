/**
 * Tests the package as users get it; `npm run lab -- smoke`. It checks the declarations, and follows README's first
 * steps word for word, with each package manager. Then it installs the packed package, and runs README's first program
 * in JavaScript and in TypeScript, and the `ghostdb` commands that end by themselves, on nodes of each dialect.
 *
 * `--no-build` takes the tarball that `npm run build:tarball` has written. `--quick` installs only that tarball, by
 * npm, and tries one dialect.
 */
import { deepStrictEqual, match, ok } from "node:assert/strict"
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import { gzipSync } from "node:zlib"
import { build } from "esbuild"
import * as declarations from "./declarations.ts"
import * as newcomer from "./newcomer.ts"
import * as support from "./support.ts"

const folder = support.temporary("package")

const succeed = (command: string, args: ReadonlyArray<string>) => support.succeed(command, args, folder)

const ghostdb = (...args: ReadonlyArray<string>) =>
  support.run(join(folder, "node_modules", ".bin", "ghostdb"), args, folder)

/** Checks a command's exit code and output. */
const prints = async (args: ReadonlyArray<string>, code: number, stdout: RegExp) => {
  const ended = await ghostdb(...args)
  const what = `ghostdb ${args.join(" ")}: ${JSON.stringify(ended)}`
  deepStrictEqual(ended.code, code, what)
  match(ended.stdout, stdout, what)
}

/** Lets npm choose the versions for a new project with these packages, without installing them. */
const resolve = (name: string, ...packages: ReadonlyArray<string>) => {
  const project = join(folder, name)
  mkdirSync(project)
  writeFileSync(join(project, "package.json"), "{}")
  return support.run("npm", ["install", "--package-lock-only", ...support.quiet, support.tarball, ...packages], project)
}

/** The package installs in one command with the latest packages of Effect, and npm refuses it beside Effect 3. */
const peerRanges = async () => {
  const latest = await resolve(
    "latest",
    "effect",
    "@effect/sql-pg",
    "@effect/platform-node",
    "@effect/vitest",
    "ioredis"
  )
  deepStrictEqual(latest.code, 0, latest.stderr)
  match((await resolve("older", "effect@3")).stderr, /ERESOLVE.*peer effect@"\^4\./s)
}

const install = async (tarball: string) => {
  writeFileSync(join(folder, "package.json"), JSON.stringify({ private: true, type: "module" }))
  await succeed("npm", ["install", ...support.quiet, tarball, "effect"])
}

/** Bundles a program that uses `get` and `put` over a layer. */
const bundleOf = async (importing: string, layer: string, external: Array<string>) => {
  const contents = `import * as Effect from "effect/Effect"
${importing}
Effect.runFork(GhostDB.put("a", 1).pipe(Effect.andThen(GhostDB.get("a")), Effect.provide(${layer})))`
  const { metafile, outputFiles } = await build({
    stdin: { contents, resolveDir: folder },
    bundle: true,
    minify: true,
    format: "esm",
    platform: "node",
    external,
    metafile: true,
    write: false
  })
  const rooms = new Map<string, number>()
  const inputs = Object.entries(Object.values(metafile.outputs)[0]?.inputs ?? {})
  for (const [path, { bytesInOutput }] of inputs) {
    const room = /effect-ghostdb\/dist\/lib\/([^/.]+)/.exec(path)?.[1] ?? "the program"
    rooms.set(room, (rooms.get(room) ?? 0) + bytesInOutput)
  }
  return { kibibytes: gzipSync(outputFiles[0]?.contents ?? "").length / 1024, rooms }
}

/** The share of each folder of `src/` in a bundle, before compression. */
const composition = (rooms: ReadonlyMap<string, number>): string => {
  const all = [...rooms.values()].reduce((sum, bytes) => sum + bytes, 0)
  return [...rooms]
    .sort(([, one], [, other]) => other - one)
    .map(([room, bytes]) => `${room} ${((bytes / all) * 100).toFixed(0)} %`)
    .join(", ")
}

/** The bounds are just above the measured sizes: if one is exceeded, the bundle has probably gained a module. */
const bundles = async () => {
  const asModule = `import * as GhostDB from "effect-ghostdb/GhostDB"`
  const overFetch = `${asModule}; import * as Layer from "effect/Layer"
import * as Client from "effect-ghostdb/Client"; import * as FetchTransport from "effect-ghostdb/FetchTransport"`
  const live = 'GhostDBLive("gdb.conf")'
  const programs = [
    ["over fetch", overFetch, 'Layer.provide(Client.layer({ nodes: ["10.0.0.1"] }), FetchTransport.layer)', 57, 110],
    ["over GhostDBLive", `${asModule}; import { GhostDBLive } from "effect-ghostdb/GhostDBLive"`, live, 74, 142],
    // Larger, because a bundler keeps all statics of a class, including the cache policies.
    ["as statics of the tag", `import { GhostDB, GhostDBLive } from "effect-ghostdb"`, live, 188, 257]
  ] as const
  for (const [name, importing, layer, bound, withEffect] of programs) {
    const [own, whole] = [await bundleOf(importing, layer, ["effect"]), await bundleOf(importing, layer, [])]
    const sizes = `${own.kibibytes.toFixed(2)} KiB compressed, ${whole.kibibytes.toFixed(1)} with Effect`
    console.log(`get and put ${name}: ${sizes} (${composition(own.rooms)})`)
    ok(own.kibibytes < bound, `a program ${name} has gained code`)
    ok(whole.kibibytes < withEffect, `a program ${name} has gained code of Effect`)
  }
}

/** What Node.js loads before a program begins: each file takes it about a millisecond. */
const startUp = async () => {
  const { metafile } = await build({
    stdin: { contents: `import "effect-ghostdb"`, resolveDir: folder },
    bundle: true,
    format: "esm",
    platform: "node",
    conditions: ["node"],
    external: ["effect"],
    splitting: true,
    outdir: "unused",
    metafile: true,
    write: false,
    ignoreAnnotations: true
  })
  const loaded = new Set(["<stdin>"])
  const packages = new Set<string>()
  for (const file of loaded) {
    for (const { external, kind, path } of metafile.inputs[file]?.imports ?? []) {
      if (kind !== "import-statement") continue
      if (external !== true) loaded.add(path)
      else if (!path.startsWith("node:")) packages.add(path.replace(/^((?:@[^/]+\/)?[^/]+).*/, "$1"))
    }
  }
  deepStrictEqual([...packages], ["effect"])
  ok(loaded.size <= 6, [...loaded].join("\n"))
}

/** With source maps, a stack trace names the function, and its line in a module of the package. */
const stackTrace = async () => {
  const program = `import { GhostDB } from "effect-ghostdb"; import { Schema } from "effect"
try { GhostDB.store("price", Schema.Number, { ttl: "soon" }) } catch (error) { console.log(error.stack) }`
  const stack = await succeed(process.execPath, ["--enable-source-maps", "--input-type=module", "--eval", program])
  const [, file, line] =
    /at explained\S* \((?:file:\/\/)?(.*\/dist\/lib\/core\/model\/misuse\.js):(\d+)/.exec(stack) ?? []
  ok(file !== undefined, stack)
  match(readFileSync(file, "utf8").split("\n")[Number(line) - 1] ?? "", /throw illegal/)
}

/**
 * Whoever does not use Redis has nothing of it: all else runs without its client. Whoever does is told what to install.
 */
const withoutRedis = async () => {
  ok(!existsSync(join(folder, "node_modules", "ioredis")))
  const program = `import "effect-ghostdb/Redis"`
  const { stderr } = await support.run(process.execPath, ["--input-type=module", "--eval", program], folder)
  match(stderr, /Cannot find package 'ioredis'/)
  match((await ghostdb("serve", "--store", "redis://127.0.0.1:1")).stderr, /npm install ioredis/)
}

/** Each subpath loads, and works together with the main entry. No other file is exported. */
const subpaths = async () => {
  const program = `import { rejects, strictEqual } from "node:assert/strict"
import { Effect, Option } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { get } from "effect-ghostdb/GhostDB"
const read = Effect.provide(Effect.andThen(GhostDB.put("key", 1), get("key")), GhostDBTest)
strictEqual(Option.getOrNull(await Effect.runPromise(read)), 1)
for (const subpath of ${JSON.stringify(support.subpaths.filter((subpath) => subpath !== "/Redis"))})
  await import("effect-ghostdb" + subpath)
for (const subpath of ["/index", "/v4", "/ghostdb", "/dist/lib/index.js"])
  await rejects(import("effect-ghostdb" + subpath), { code: "ERR_MODULE_NOT_FOUND" })`
  // The first is what Node.js loads, and the second what a bundler takes.
  for (const conditions of [[], ["--conditions=module"]])
    await succeed(process.execPath, [...conditions, "--input-type=module", "--eval", program])
  console.log("subpaths: ok")
}

const programs = async () => {
  for (const file of ["first.js", "first.ts"]) {
    writeFileSync(join(folder, file), support.firstProgram())
    match(await succeed(process.execPath, [file]), support.firstOutput)
    await prints(["get", "quote:AMZN", "--json"], 0, /"value":\{"symbol":"AMZN","price":3107\.3\}/)
    await prints(["delete", "quote:AMZN"], 0, /^REMOVED$/m)
  }
}

const commands = async (dialect: string) => {
  await prints(["ping"], 0, /127\.0\.0\.1:\d+/)
  await prints(["get", "key"], 1, /^$/)
  await prints(["put", "key", '{"n": [1, null]}', "--ttl", "5m"], 0, /^STORED$/m)
  await prints(["add", "key", "2"], 1, /^NOT_STORED$/m)
  await prints(["get", "key"], 0, /"n"/)
  if (dialect !== "v1") await prints(["size", "--json"], 0, /1/)
  await prints(["metrics", "--json"], 0, /127\.0\.0\.1/)
  const owner =
    dialect === "raft" ? /"key" is on every node, .*; 127\.0\.0\.1:\d+ leads/ : /"key" is on 127\.0\.0\.1:\d+/
  await prints(["ring", "key"], 0, owner)
  await prints(["leader"], dialect === "raft" ? 0 : 1, dialect === "raft" ? /127\.0\.0\.1:\d+/ : /^$/)
  await prints(["bench", "--seconds", "0.3", "--json"], 0, /"p99"|"p999"/i)
  await prints(["delete", "key"], 0, /^REMOVED$/m)
  await prints(["delete", "key"], 1, /^NOT_FOUND$/m)
  await prints(["flush", "--yes"], 0, /^FLUSHED$/m)
  await prints(["frobnicate"], 2, /^$/)
}

const isQuick = process.argv.includes("--quick")

try {
  const { tarball } = support
  if (!process.argv.includes("--no-build")) await support.pack()
  await declarations.check(tarball)
  await newcomer.fromTarball(tarball)
  if (!isQuick) {
    await peerRanges()
    await newcomer.fromGit()
  }
  await install(tarball)
  console.log("packed and installed")
  await bundles()
  await startUp()
  await stackTrace()
  await subpaths()
  await withoutRedis()
  await prints(["--help"], 0, /serve/)
  await prints(["get", "key"], 2, /^$/)
  for (const dialect of isQuick ? ["v2"] : ["v1", "v2", "raft"]) {
    await support.serving(folder, ["--dialect", dialect, "--port", "0", "--replicas", "40"], async () => {
      if (dialect === "v2") await programs()
      await commands(dialect)
    })
    console.log(`${dialect}: ok`)
  }
  await support.serving(folder, support.composeOptions(), async () => {
    await prints(["put", "key", "1"], 0, /^STORED$/m)
    await prints(["get", "key"], 0, /^1$/m)
  })
  console.log("the node of the compose file: ok")
} finally {
  rmSync(folder, { recursive: true })
}
