/**
 * Tests the packed package in its users' environments: package managers, runtimes, TypeScript, peers, Jest;
 * `npm run matrix`. Each tool is at its latest release.
 *
 * `npm run matrix -- runtimes peers` runs only these groups. `--no-build` takes the tarball that
 * `npm run build:tarball` has written. Prints tables in Markdown.
 */
import { ok } from "node:assert/strict"
import { copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import { parseArgs, stripVTControlCharacters } from "node:util"
import { Effect } from "effect"
import { build } from "esbuild"
import manifest from "../../../package.json" with { type: "json" }
import { root } from "../../docs/snippets.ts"
import { freePort } from "../../support/ports.ts"
import * as Postgres from "../../support/postgres.ts"
import * as jest from "./jest.ts"
import * as manual from "./manual.ts"
import * as support from "./support.ts"
import * as tools from "./tools.ts"

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: { "no-build": { type: "boolean" } }
})
const isWanted = (group: string) => positionals.length === 0 || positionals.includes(group)

const folder = support.temporary("matrix")
const home = join(folder, "home")

interface Row {
  readonly group: string
  readonly name: string
  readonly result: string
  readonly ok: boolean
}
const rows: Array<Row> = []

/** Runs one check of the matrix, and records its result or its error. */
const cell = async (group: string, name: string, check: () => Promise<string>) => {
  const started = performance.now()
  const row = await check().then(
    (result) => ({ group, name, result, ok: true }),
    (error: unknown) => ({ group, name, result: error instanceof Error ? error.message : String(error), ok: false })
  )
  rows.push(row)
  const seconds = ((performance.now() - started) / 1000).toFixed(0)
  console.error(`${row.ok ? "ok  " : "FAIL"} ${group}: ${name}: ${row.result.slice(0, 2000)} (${seconds} s)`)
}

const makeFolder = (name: string, fields: object = {}): string => {
  const path = join(folder, name)
  mkdirSync(path)
  writeFileSync(join(path, "package.json"), JSON.stringify({ private: true, type: "module", ...fields }))
  return path
}

const install = (path: string, ...packages: ReadonlyArray<string>) =>
  support.succeed("npm", ["install", ...support.quiet, ...packages], path)

const { tarball } = support

/** A folder in which the package is installed, and whose nodes run during all checks. */
const served = makeFolder("served")

const copyProgram = (file: string, to: string) => copyFileSync(join(root, file), to)

/** Bundles programs into one JavaScript file each, in a folder where the package is installed. */
const bundle = async (names: ReadonlyArray<string>, path: string) => {
  await build({
    absWorkingDir: root,
    entryPoints: names.map((name) => `test/lab/package/entries/${name}.ts`),
    outdir: path,
    outExtension: { ".js": ".mjs" },
    bundle: true,
    packages: "external",
    external: ["cloudflare:*"],
    format: "esm",
    logLevel: "error"
  })
}

/** Bundles the contract for each way to run it. */
const writeContract = (path: string) => bundle(["live", "fetch", "worker", "shared"], path)

/** Runs three nodes during `use`, and names them in the `gdb.conf` in `path`. */
const serving = <A>(path: string, use: () => Promise<A>): Promise<A> =>
  support.serving(path, ["--dialect", "v2", "--port", "0"], use)

const nodesIn = (path: string): string =>
  readFileSync(join(path, "gdb.conf"), "utf8")
    .split("\n")
    .filter((line) => /^[^#]/.test(line))
    .join(",")

/** A port on which nobody listens. */
const deadPort = () => Effect.runPromise(freePort)

const contractResult = (stdout: string): string => {
  const { checks, failed }: { readonly checks: number; readonly failed: ReadonlyArray<string> } = JSON.parse(
    stdout.trim().split("\n").at(-1) ?? ""
  )
  ok(failed.length === 0 && checks > 20, failed.join("\n"))
  return `${checks} checks`
}

/** Runs a contract program against the nodes that `path` serves. */
const runContract = async (
  entry: "live" | "fetch",
  path: string,
  command: string,
  ...before: ReadonlyArray<string>
): Promise<string> => {
  const dead = `127.0.0.1:${await deadPort()}`
  writeFileSync(join(path, "dead.conf"), dead)
  const args = entry === "live" ? ["gdb.conf", "dead.conf"] : [nodesIn(path), dead]
  return contractResult(await support.succeed(command, [...before, `${entry}.mjs`, ...args], path))
}

/** The command by which each runtime runs a file. */
const commands: Readonly<Record<string, () => Promise<ReadonlyArray<string>>>> = {
  "Node.js": async () => [process.execPath],
  Bun: async () => [await tools.bun()],
  Deno: async () => [await tools.deno(), "run", "-A"]
}

// Package managers

const managers = async () => {
  const dependencies = { "effect-ghostdb": `file:${tarball}`, effect: "latest" }
  const adapters = ["KeyValueStore", "Persistence", "PgCache", "Outbox"].map(
    (name) => `import "effect-ghostdb/${name}"\n`
  )
  const program = async (
    name: string,
    install: (path: string) => Promise<unknown>,
    command: ReadonlyArray<string> = [process.execPath]
  ) =>
    cell("package managers", name, async () => {
      const path = makeFolder(`manager-${name.replaceAll(/\W/g, "-")}`, { dependencies })
      await install(path)
      copyFileSync(join(served, "gdb.conf"), join(path, "gdb.conf"))
      writeFileSync(join(path, "first.js"), adapters.join("") + support.firstProgram())
      const [runner = "", ...args] = command
      const printed = await support.succeed(runner, [...args, "first.js"], path, env)
      ok(support.firstOutput.test(printed), printed)
      return "runs"
    })
  const env = { HOME: home, YARN_ENABLE_TELEMETRY: "0", YARN_ENABLE_IMMUTABLE_INSTALLS: "false" }
  const yarn4 = (linker: string) => async (path: string) => {
    writeFileSync(join(path, ".yarnrc.yml"), `nodeLinker: ${linker}\nenableGlobalCache: false\npnpFallbackMode: none\n`)
    writeFileSync(join(path, "yarn.lock"), "")
    await support.succeed(process.execPath, [await yarnBinary(), "install"], path, env)
  }
  const yarnBinary = async () =>
    join(await tools.tool("yarn4", ["@yarnpkg/cli-dist@4"]), "node_modules/@yarnpkg/cli-dist/bin/yarn.js")
  await program("Yarn 4, PnP", yarn4("pnp"), [process.execPath, await yarnBinary(), "node"])
  await program("npm", (path) => install(path))
  await program("Yarn 4, node_modules", yarn4("node-modules"))
  await program("Yarn 1", async (path) => {
    const yarn = join(await tools.tool("yarn1", ["yarn@1"]), "node_modules/yarn/bin/yarn.js")
    await support.succeed(process.execPath, [yarn, "install", "--no-lockfile", "--non-interactive"], path, env)
  })
  await program("pnpm", async (path) => {
    writeFileSync(join(path, "pnpm-workspace.yaml"), "hoist: false\n")
    await support.succeed(await tools.pnpm(), ["install", "--no-frozen-lockfile", "--ignore-scripts"], path, env)
  })
  const bun = await tools.bun()
  await program("Bun", (path) => support.succeed(bun, ["install"], path, env), [bun])
}

// Runtimes

/**
 * Runs a Worker module in workerd. Returns the answers to requests made at the same time. With `untilChanged`, the first
 * request is then repeated until its answer is another, for half a minute at most, and the last answer is added.
 */
const worker = async (
  entry: string,
  bindings: Readonly<Record<string, string>>,
  urls: ReadonlyArray<string>,
  untilChanged = false
): Promise<ReadonlyArray<string>> => {
  const { outputFiles } = await build({
    absWorkingDir: served,
    entryPoints: [entry],
    bundle: true,
    format: "esm",
    conditions: ["worker"],
    external: ["cloudflare:*"],
    write: false,
    logLevel: "error"
  })
  const path = await tools.tool("workerd", ["miniflare@latest"])
  writeFileSync(join(path, "worker.mjs"), outputFiles[0]?.text ?? "")
  writeFileSync(
    join(path, "run.mjs"),
    `import { readFileSync } from "node:fs"
import { convertV4MiniflareOptions, Miniflare } from "miniflare"
const [bindings, urls] = process.argv.slice(2).map((text) => JSON.parse(text))
const script = readFileSync("worker.mjs", "utf8")
const options = convertV4MiniflareOptions({ modules: true, script, compatibilityDate: "2026-01-01", bindings })
// With cf, Miniflare would fetch the properties of requests from Cloudflare.
const worker = new Miniflare({ ...options, cf: false })
const ask = async (url) => (await worker.dispatchFetch(url)).text()
const answers = await Promise.all(urls.map(ask))
for (let tries = 0, last = answers[0]; ${untilChanged} && tries < 120 && last === answers[0]; tries++) {
  await new Promise((resolve) => setTimeout(resolve, 250))
  answers[urls.length] = last = await ask(urls[0])
}
await worker.dispose()
console.log(JSON.stringify(answers))
`
  )
  const args = ["run.mjs", JSON.stringify(bindings), JSON.stringify(urls)]
  return JSON.parse((await support.succeed(process.execPath, args, path)).trim().split("\n").at(-1) ?? "")
}

const workers = async () => {
  await cell("runtimes", "workerd, FetchTransport", async () => {
    const bindings = { LIVE: nodesIn(served), DEAD: `127.0.0.1:${await deadPort()}` }
    const [answer = ""] = await worker("worker.mjs", bindings, ["http://worker/"])
    return contractResult(answer)
  })
  await cell("runtimes", "workerd, examples/edge-worker.ts reloads a stale quote", async () => {
    copyProgram("examples/edge-worker.ts", join(served, "edge-worker.ts"))
    const answers = await worker("edge-worker.ts", { GHOSTDB_NODES: nodesIn(served) }, ["http://worker/OLD"], true)
    const [first, last] = answers.map((answer) => JSON.parse(answer).at)
    // The quote is served for five minutes, so only a reload that has outlived its response gives a later one.
    ok(last > first, answers.join("\n"))
    return "reloaded"
  })
  const ten = Array.from({ length: 10 }, (_, i) => `http://worker/QUOTE${i}`)
  for (const [name, nodes] of [
    ["live", nodesIn(served)],
    ["dead", `127.0.0.1:${await deadPort()},127.0.0.1:${await deadPort()}`]
  ] as const) {
    await cell("runtimes", `workerd, ten requests at once to examples/edge-worker.ts, nodes ${name}`, async () => {
      copyProgram("examples/edge-worker.ts", join(served, "edge-worker.ts"))
      const answers = await worker("edge-worker.ts", { GHOSTDB_NODES: nodes }, ten)
      ok(
        answers.every((answer, i) => answer.startsWith(`{"symbol":"QUOTE${i}","price":3107.3,`)),
        answers.join("\n")
      )
      return "answers"
    })
    await cell("runtimes", `workerd, ten requests at once that share a client, nodes ${name}`, async () => {
      const failures = name === "live" ? [] : ["Unreachable", "Unreachable"]
      const answers = await worker("shared.mjs", { NODES: nodes }, ten)
      ok(
        // Whether workerd names a refusal as such depends on its version.
        answers.every(
          (answer) => answer.replaceAll("Refused", "Unreachable") === JSON.stringify({ value: 7, failures })
        ),
        answers.join("\n")
      )
      return name === "live" ? "answers" : "each says that no connection can be made"
    })
  }
}

/** Runs audited tests of declared tables under the test runners of Bun and Deno. */
const audits = async () => {
  const path = makeFolder("audits")
  await install(path, tarball, "effect", "@electric-sql/pglite", "drizzle-orm")
  copyProgram("test/lab/package/entries/audit.ts", join(path, "audit.test.ts"))
  const runners = {
    "bun test": async () => support.run(await tools.bun(), ["test", "audit.test.ts"], path),
    "deno test": async () => support.run(await tools.deno(), ["test", "-A", "--no-check", "audit.test.ts"], path)
  }
  for (const [name, run] of Object.entries(runners)) {
    await cell("runtimes", `${name}, audits of a wrapped driver`, async () => {
      const { stderr, stdout } = await run()
      const printed = stripVTControlCharacters(stdout + stderr)
      ok(/\b4 pass/.test(printed) && /\b0 fail/.test(printed), printed)
      return "passes"
    })
  }
}

/** Runs `PgCache` on each runtime: its users' separation on PGlite, and plain transactions on a PostgreSQL server. */
const pgcacheOn = async ({ url }: Postgres.Server) => {
  const path = makeFolder("pgcache")
  await install(path, tarball, "effect", "@electric-sql/pglite", "pg")
  copyProgram("test/lab/package/entries/pgcache.ts", join(path, "pgcache.ts"))
  await bundle(["separation", "transactions"], path)
  const withoutFrames = async () => [process.execPath, "--no-async-context-frame"]
  const noFindings = JSON.stringify({ wrong: [], uncached: [] })
  const programs = [
    ["PgCache on PGlite", "pgcache.ts", "passed"],
    ["PgCache keeps its users apart", "separation.mjs", noFindings],
    ["PgCache in plain transactions of pg", "transactions.mjs", noFindings]
  ] as const
  for (const [name, commandOf] of Object.entries({
    ...commands,
    "Node.js without its async context frame": withoutFrames
  })) {
    for (const [title, file, expected] of programs) {
      await cell("runtimes", `${name}, ${title}`, async () => {
        const [command = "", ...args] = await commandOf()
        const printed = await support.succeed(command, [...args, file, url], path)
        ok(printed.trim().split("\n").at(-1) === expected, printed)
        return "passes"
      })
    }
  }
}

const pgcache = () =>
  Effect.runPromise(
    Effect.scoped(Effect.flatMap(Postgres.start(), (server) => Effect.promise(() => pgcacheOn(server))))
  )

const runtimes = async () => {
  for (const [name, commandOf] of Object.entries(commands)) {
    for (const entry of ["live", "fetch"] as const) {
      await cell("runtimes", `${name}, ${entry === "live" ? "GhostDBLive" : "FetchTransport"}`, async () => {
        const [binary = "", ...args] = await commandOf()
        const version = (await support.succeed(binary, ["--version"], served)).split("\n")[0]?.replace(/^deno /, "")
        return `${await runContract(entry, served, binary, ...args)} (${version})`
      })
    }
  }
}

// TypeScript

const typescript = async () => {
  const path = makeFolder("typescript")
  await install(path, tarball, "effect", "@types/node", "typescript")
  copyProgram("test/lab/package/runtime.contract.ts", join(path, "contract.ts"))
  writeFileSync(join(path, "first.ts"), support.firstProgram())
  const resolutions = [
    ["nodenext", "nodenext"],
    ["node16", "node16"],
    ["esnext", "bundler"]
  ] as const
  for (const [module, moduleResolution] of resolutions) {
    await cell("TypeScript", `${support.versionOf(path, "typescript")}, ${moduleResolution}`, async () => {
      const options = { module, moduleResolution, skipLibCheck: false, lib: ["esnext"], types: ["node"] }
      const strict = { strict: true, exactOptionalPropertyTypes: true, noEmit: true }
      writeFileSync(
        join(path, "tsconfig.json"),
        JSON.stringify({ compilerOptions: { ...options, ...strict }, files: ["contract.ts", "first.ts"] })
      )
      const { stdout } = await support.run(join(path, "node_modules/.bin/tsc"), ["--pretty", "false", "-p", "."], path)
      const errors = stdout.split("\n").filter((line) => /error TS/.test(line))
      // Errors in the declarations of other packages are only counted.
      const others = errors.filter((line) => /^node_modules\/(?!effect-ghostdb\/)/.test(line))
      ok(errors.length === others.length, errors.filter((line) => !others.includes(line)).join("\n"))
      return others.length === 0 ? "compiles" : `compiles; ${others.length} errors in packages of others`
    })
  }
}

// Jest

const inJest = () =>
  cell("Jest", "the guide's recipe", async () => {
    const path = makeFolder("jest")
    await install(path, tarball, "effect", "ioredis")
    copyFileSync(join(served, "gdb.conf"), join(path, "gdb.conf"))
    await jest.setUp(path)
    return jest.run(path)
  })

// Peers

const peers = async () => {
  const ranges = Object.entries(manifest.peerDependencies)
  const ends = {
    lowest: ranges.map(([name, range]) => `${name}@${range.replace("^", "")}`),
    newest: ranges.map(([name, range]) => `${name}@${range}`)
  }
  for (const [end, packages] of Object.entries(ends)) {
    await cell("peers", end, async () => {
      const path = makeFolder(`peers-${end}`)
      await install(path, tarball, ...packages)
      await writeContract(path)
      // Uses its own nodes, because the contract flushes them.
      const result = await serving(path, () => runContract("live", path, process.execPath))
      const imports = support.subpaths.map((subpath) => `import "effect-ghostdb${subpath}"`).join(";")
      await support.succeed(process.execPath, ["--input-type=module", "--eval", imports], path)
      return `${result}: ${ranges.map(([name]) => `${name} ${support.versionOf(path, name)}`).join(", ")}`
    })
  }
  await cell("peers", "the manual's programs, beside the newest", () => manual.check(makeFolder("manual")))
}

try {
  mkdirSync(home)
  if (values["no-build"] !== true) await support.pack()
  await install(served, tarball, "effect")
  await writeContract(served)
  await serving(served, async () => {
    const groups = { runtimes, workers, audits, pgcache, peers, managers, typescript, jest: inJest }
    for (const [name, run] of Object.entries(groups)) if (isWanted(name)) await run()
  })
} finally {
  rmSync(folder, { recursive: true, force: true })
}

const groups = [...new Set(rows.map(({ group }) => group))]
for (const group of groups) {
  console.log(`\n| ${group} | ${new Date().toISOString().slice(0, 10)} |\n| --- | --- |`)
  for (const { name, ok, result } of rows.filter((row) => row.group === group)) {
    console.log(`| ${name} | ${ok ? result : `fails: ${result.split("\n")[0]}`} |`)
  }
}
const failed = rows.filter(({ ok }) => !ok).length
console.log(`\n${rows.length - failed} of ${rows.length} cells as they should be`)
process.exitCode = rows.length > 0 && failed === 0 ? 0 : 1
