/**
 * Tests both editions of the packed package in its users' environments: package managers, runtimes, TypeScript versions, peers,
 * Jest; `npm run matrix`.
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
import { build, transform } from "esbuild"
import { root } from "../../docs/snippets.ts"
import { freePort } from "../../support/ports.ts"
import { type Edition, editions, translated, translating } from "./editions.ts"
import * as jest from "./jest.ts"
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

const makeFolder = (name: string, manifest: object): string => {
  const path = join(folder, name)
  mkdirSync(path)
  writeFileSync(join(path, "package.json"), JSON.stringify({ private: true, type: "module", ...manifest }))
  return path
}

/** What a project with an edition's newest Effect has installed. A bundler needs the platform package of Effect 3. */
const newest = { 3: ["effect@3", "@effect/platform@0"], 4: ["effect@4"] }

const peerSets: ReadonlyArray<readonly [name: string, edition: Edition, peers: ReadonlyArray<string>]> = [
  ["lowest", 3, ["effect@3.17.1", "@effect/platform@0.90.0", "@effect/experimental@0.54.0"]],
  ["middle", 3, ["effect@3.19.19", "@effect/platform@0.94.5", "@effect/experimental@0.58.0"]],
  ["newest", 3, [...newest[3], "@effect/experimental@0"]],
  ["lowest 4", 4, ["effect@4.1.0"]]
]

const install = (path: string, ...packages: ReadonlyArray<string>) =>
  support.succeed("npm", ["install", ...support.quiet, ...packages], path)

/** A folder in which the package is installed beside an edition's newest Effect, and whose nodes are running. */
interface Project {
  readonly edition: Edition
  readonly served: string
}

const copyProgram = (edition: Edition, file: string, to: string) =>
  writeFileSync(to, translated(edition, to, readFileSync(join(root, file), "utf8")))

/** Bundles the contract into one JavaScript file for each way to run it, in a folder where the package is installed. */
const writeContract = async (path: string, edition: Edition) => {
  await build({
    absWorkingDir: root,
    entryPoints: ["live", "fetch", "worker", "shared"].map((name) => `test/lab/package/entries/${name}.ts`),
    outdir: path,
    outExtension: { ".js": ".mjs" },
    bundle: true,
    packages: "external",
    // The paths in the project's tsconfig.json would lead to the sources instead of the installed package.
    tsconfigRaw: {},
    plugins: [translating(edition)],
    external: ["cloudflare:*"],
    format: "esm",
    target: "es2022",
    logLevel: "error"
  })
}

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

const denoCommand = async (version?: string) => [await tools.deno(version), "run", "-A"]

/** The oldest versions that `examples/guide/runtimes.md` names, and the newest. */
const ends = [
  { end: "oldest", node: "20.15", bun: "1.2.16", deno: "2.8.0" },
  { end: "newest", node: "latest", bun: "1", deno: "2" }
]

// Package managers

const managers = async (tarball: string, { edition, served }: Project) => {
  // package.json names these only in `peerDependenciesMeta`. The strict package managers must link them all the same.
  const optional = edition === 3 ? { "@effect/platform": "0", "@effect/experimental": "0", "@effect/sql": "0" } : {}
  const dependencies = { "effect-ghostdb": `file:${tarball}`, effect: String(edition), ...optional }
  const adapters = ["KeyValueStore", "Persistence", "PgCache", "Outbox"].map(
    (name) => `import "${support.nameOf(edition)}/${name}"\n`
  )
  const program = async (
    name: string,
    install: (path: string) => Promise<unknown>,
    command: ReadonlyArray<string> = [process.execPath]
  ) =>
    cell(`package managers, Effect ${edition}`, name, async () => {
      const path = makeFolder(`manager-${edition}-${name.replaceAll(/\W/g, "-")}`, { dependencies })
      await install(path)
      copyFileSync(join(served, "gdb.conf"), join(path, "gdb.conf"))
      writeFileSync(join(path, "first.js"), adapters.join("") + support.firstProgram(edition))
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
  served: string,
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
    target: "es2022",
    conditions: ["worker"],
    external: ["cloudflare:*"],
    write: false,
    logLevel: "error"
  })
  const path = await tools.tool("workerd", ["miniflare@4"])
  writeFileSync(join(path, "worker.mjs"), outputFiles[0]?.text ?? "")
  writeFileSync(
    join(path, "run.mjs"),
    `import { readFileSync } from "node:fs"
import { Miniflare } from "miniflare"
const [bindings, urls] = process.argv.slice(2).map((text) => JSON.parse(text))
const script = readFileSync("worker.mjs", "utf8")
const worker = new Miniflare({ modules: true, script, compatibilityDate: "2026-01-01", bindings })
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

const workers = async ({ edition, served }: Project) => {
  await cell(`runtimes, Effect ${edition}`, "workerd, FetchTransport", async () => {
    const bindings = { LIVE: nodesIn(served), DEAD: `127.0.0.1:${await deadPort()}` }
    const [answer = ""] = await worker(served, "worker.mjs", bindings, ["http://worker/"])
    return contractResult(answer)
  })
  await cell(`runtimes, Effect ${edition}`, "workerd, examples/edge-worker.ts reloads a stale quote", async () => {
    copyProgram(edition, "examples/edge-worker.ts", join(served, "edge-worker.ts"))
    const answers = await worker(
      served,
      "edge-worker.ts",
      { GHOSTDB_NODES: nodesIn(served) },
      ["http://worker/OLD"],
      true
    )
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
    await cell(
      `runtimes, Effect ${edition}`,
      `workerd, ten requests at once to examples/edge-worker.ts, nodes ${name}`,
      async () => {
        copyProgram(edition, "examples/edge-worker.ts", join(served, "edge-worker.ts"))
        const answers = await worker(served, "edge-worker.ts", { GHOSTDB_NODES: nodes }, ten)
        ok(
          answers.every((answer, i) => answer.startsWith(`{"symbol":"QUOTE${i}","price":3107.3,`)),
          answers.join("\n")
        )
        return "answers"
      }
    )
    await cell(
      `runtimes, Effect ${edition}`,
      `workerd, ten requests at once that share a client, nodes ${name}`,
      async () => {
        const failures = name === "live" ? [] : ["Unreachable", "Unreachable"]
        const answers = await worker(served, "shared.mjs", { NODES: nodes }, ten)
        ok(
          // Whether workerd names a refusal as such depends on its version.
          answers.every(
            (answer) => answer.replaceAll("Refused", "Unreachable") === JSON.stringify({ value: 7, failures })
          ),
          answers.join("\n")
        )
        return name === "live" ? "answers" : "each says that no connection can be made"
      }
    )
  }
}

/** Runs audited tests of declared tables under the test runners of Bun and Deno. */
const audits = async (tarball: string, edition: Edition) => {
  const path = makeFolder(`audits-${edition}`, {})
  await install(path, tarball, `effect@${edition}`, "@electric-sql/pglite", "drizzle-orm")
  copyProgram(edition, "test/lab/package/entries/audit.ts", join(path, "audit.test.ts"))
  const runners = ends.flatMap(({ bun, deno, end }) =>
    Object.entries({
      [`${end} bun test`]: async () => support.run(await tools.bun(bun), ["test", "audit.test.ts"], path),
      [`${end} deno test`]: async () =>
        support.run(await tools.deno(deno), ["test", "-A", "--no-check", "audit.test.ts"], path)
    })
  )
  for (const [name, run] of runners) {
    await cell(`runtimes, Effect ${edition}`, `${name}, audits of a wrapped driver`, async () => {
      const { stderr, stdout } = await run()
      const printed = stripVTControlCharacters(stdout + stderr)
      ok(/\b4 pass/.test(printed) && /\b0 fail/.test(printed), printed)
      return "passes"
    })
  }
}

/** Runs `PgCache` on PGlite, on the oldest and the newest Node.js, Bun and Deno. */
const pgcache = async (tarball: string, edition: Edition) => {
  const path = makeFolder(`pgcache-${edition}`, {})
  await install(path, tarball, `effect@${edition}`, "@electric-sql/pglite")
  const source = translated(
    edition,
    "pgcache.ts",
    readFileSync(join(root, "test/lab/package/entries/pgcache.ts"), "utf8")
  )
  writeFileSync(join(path, "pgcache.mjs"), (await transform(source, { loader: "ts" })).code)
  for (const { bun, deno, end, node } of ends) {
    const commands = {
      "Node.js": async () => [await tools.node(node)],
      Bun: async () => [await tools.bun(bun)],
      Deno: () => denoCommand(deno)
    }
    for (const [name, commandOf] of Object.entries(commands)) {
      await cell(`runtimes, Effect ${edition}`, `${end} ${name}, PgCache on PGlite`, async () => {
        const [command = "", ...args] = await commandOf()
        const printed = await support.succeed(command, [...args, "pgcache.mjs"], path)
        ok(printed.trim() === "passed", printed)
        return "passes"
      })
    }
  }
}

const runtimes = async (project: Project) => {
  const { edition, served } = project
  const contract = (name: string, entry: "live" | "fetch", command: () => Promise<ReadonlyArray<string>>) =>
    cell(`runtimes, Effect ${edition}`, `${name}, ${entry === "live" ? "GhostDBLive" : "FetchTransport"}`, async () => {
      const [binary = "", ...args] = await command()
      const version = (await support.succeed(binary, ["--version"], served)).split("\n")[0]?.replace(/^deno /, "")
      return `${await runContract(entry, served, binary, ...args)} (${version})`
    })
  const nodes = ["20.15", "20", "22", "24", "latest"]
  for (const version of nodes) await contract(`Node ${version}`, "live", async () => [await tools.node(version)])
  await workers(project)
  await contract("Node 20", "fetch", async () => [await tools.node("20")])
  for (const { bun, deno, end } of ends) {
    for (const entry of ["live", "fetch"] as const) {
      await contract(`${end} Bun`, entry, async () => [await tools.bun(bun)])
      await contract(`${end} Deno`, entry, () => denoCommand(deno))
    }
  }
}

// TypeScript

const typescript = async (tarball: string, edition: Edition) => {
  const path = makeFolder(`typescript-${edition}`, {})
  await install(path, tarball, ...newest[edition], "@types/node@20")
  copyProgram(edition, "test/lab/package/runtime.contract.ts", join(path, "contract.ts"))
  writeFileSync(join(path, "first.ts"), support.firstProgram(edition))
  const resolutions = [
    ["nodenext", "nodenext"],
    ["node16", "node16"],
    ["esnext", "bundler"]
  ] as const
  // Effect 4 needs TypeScript 5.9.
  const versions = [...(edition === 3 ? ["5.4"] : []), "5.9", "latest"]
  for (const version of versions) {
    const compiler = await tools.tool(`typescript-${version}`, [`typescript@${version}`])
    for (const [module, moduleResolution] of resolutions) {
      const name = `TypeScript ${version} (${support.versionOf(compiler, "typescript")}), ${moduleResolution}`
      await cell(`TypeScript, Effect ${edition}`, name, async () => {
        const options = {
          module,
          moduleResolution,
          skipLibCheck: false,
          target: "es2022",
          lib: ["es2023"],
          types: ["node"]
        }
        const strict = { strict: true, exactOptionalPropertyTypes: true, noEmit: true }
        writeFileSync(
          join(path, "tsconfig.json"),
          JSON.stringify({ compilerOptions: { ...options, ...strict }, files: ["contract.ts", "first.ts"] })
        )
        const tsc = join(compiler, "node_modules/.bin/tsc")
        const { stdout } = await support.run(tsc, ["--pretty", "false", "-p", "."], path)
        const errors = stdout.split("\n").filter((line) => /error TS/.test(line))
        // Errors in the declarations of other packages are only counted.
        const others = errors.filter((line) => /^node_modules\/(?!effect-ghostdb\/)/.test(line))
        ok(errors.length === others.length, errors.filter((line) => !others.includes(line)).join("\n"))
        return others.length === 0 ? "compiles" : `compiles; ${others.length} errors in packages of others`
      })
    }
  }
}

// Jest

const inJest = async (tarball: string, { edition, served }: Project) => {
  const path = makeFolder(`jest-${edition}`, {})
  await install(path, tarball, `effect@${edition}`, "ioredis")
  copyFileSync(join(served, "gdb.conf"), join(path, "gdb.conf"))
  await jest.setUp(path, edition)
  for (const version of ["20", "24"]) {
    await cell(`Jest, Effect ${edition}`, `Node ${version}`, async () => jest.run(path, await tools.node(version)))
  }
}

// Peers

/** Checks on each runtime that the entry points of the other edition name the right ones. */
const wrongImports = async ({ edition, served }: Project) => {
  const runtimes: { readonly [name: string]: () => Promise<ReadonlyArray<string>> } = {
    Node: () => Promise.resolve([process.execPath]),
    Bun: async () => [await tools.bun()],
    Deno: denoCommand
  }
  for (const [name, command] of Object.entries(runtimes)) {
    await cell(`peers, Effect ${edition}`, `the other edition by mistake, ${name}`, async () => {
      await support.checkWrongImports(served, edition, await command())
      return `${support.subpaths.length} entry points name the right one`
    })
  }
}

const peers = async (tarball: string, project: Project) => {
  await wrongImports(project)
  for (const [name, edition, packages] of peerSets) {
    if (edition !== project.edition) continue
    await cell(`peers, Effect ${edition}`, name, async () => {
      const path = makeFolder(`peers-${name}`, {})
      await install(path, tarball, ...packages)
      await writeContract(path, edition)
      // Uses its own nodes, because the contract flushes them.
      const result = await serving(path, () => runContract("live", path, process.execPath))
      const adapters = ["KeyValueStore", "Persistence", "Resolver", "NearCache", "GhostDBTest", "HttpClientTransport"]
      const imports = adapters.map((name) => `await import("${support.nameOf(edition)}/${name}")`).join(";")
      await support.succeed(process.execPath, ["--input-type=module", "--eval", imports], path)
      const names = packages.map((name) => name.slice(0, name.lastIndexOf("@")))
      return `${result}: ${names.map((name) => `${name} ${support.versionOf(path, name)}`).join(", ")}`
    })
  }
}

const tryEdition = async (tarball: string, edition: Edition) => {
  const project = { edition, served: makeFolder(`served-${edition}`, {}) }
  await install(project.served, tarball, ...newest[edition])
  await writeContract(project.served, edition)
  await serving(project.served, async () => {
    const groups = {
      runtimes: () => runtimes(project),
      audits: () => audits(tarball, edition),
      pgcache: () => pgcache(tarball, edition),
      peers: () => peers(tarball, project),
      managers: () => managers(tarball, project),
      typescript: () => typescript(tarball, edition),
      jest: () => inJest(tarball, project)
    }
    for (const [name, run] of Object.entries(groups)) if (isWanted(name)) await run()
  })
}

try {
  mkdirSync(home)
  if (values["no-build"] !== true) await support.pack()
  for (const edition of editions) await tryEdition(support.tarball, edition)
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
