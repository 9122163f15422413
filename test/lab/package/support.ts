/** Packs and installs the package as users get it, and runs it against nodes that it serves itself. */
import { deepStrictEqual, ok } from "node:assert/strict"
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, renameSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import process from "node:process"
import { setTimeout as delay } from "node:timers/promises"
import { importingRoot } from "../../../src/build/imports.js"
import { programsOf } from "../../docs/programs.ts"
import { root } from "../../docs/snippets.ts"
import { entries } from "../../support/entries.ts"
import type { Edition } from "./editions.ts"

export { root }

/** A new folder outside the project, so that nothing is resolved from the project. */
export const temporary = (name: string): string => mkdtempSync(join(realpathSync(tmpdir()), `ghostdb-${name}-`))

const { GHOSTDB_NODES: _nodes, NODE_OPTIONS: _options, ...others } = process.env

/** The variables of this process, without those that would change what a user's program does. */
export const environment = others

export interface Ended {
  readonly code: unknown
  readonly stdout: string
  readonly stderr: string
}

/** Runs a command to its end, or for at most 15 minutes. */
export const run = (
  command: string,
  args: ReadonlyArray<string>,
  cwd: string,
  env: NodeJS.ProcessEnv = {}
): Promise<Ended> =>
  new Promise((resolve) => {
    const options = { cwd, env: { ...environment, ...env }, timeout: 900_000, maxBuffer: 16 * 1024 * 1024 }
    execFile(command, args, options, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : (error.code ?? error.signal), stdout, stderr })
    )
  })

/** {@link run}, but returns standard output, and throws unless the command succeeds. */
export const succeed = async (
  command: string,
  args: ReadonlyArray<string>,
  cwd: string,
  env?: NodeJS.ProcessEnv
): Promise<string> => {
  const { code, stderr, stdout } = await run(command, args, cwd, env)
  if (code !== 0) throw new Error(`${command} ${args.join(" ")} ended with ${code}\n${stdout}\n${stderr}`)
  return stdout
}

/** The packed package. `npm run build:tarball` writes it once for all checks. */
export const tarball = join(root, "build", "package.tgz")

interface Packed {
  readonly filename: string
  readonly files: ReadonlyArray<{ readonly path: string }>
  readonly unpackedSize: number
}

/** Builds the project, and packs it into {@link tarball}. */
export const pack = async (): Promise<Packed> => {
  const folder = dirname(tarball)
  mkdirSync(folder, { recursive: true })
  const output = await succeed("npm", ["pack", "--json", "--pack-destination", folder], root)
  // The build's output comes first.
  const [packed]: [Packed] = JSON.parse(output.slice(output.search(/^\[/m)))
  renameSync(join(folder, packed.filename), tarball)
  return packed
}

/** npm options for temporary folders. */
export const quiet = ["--no-audit", "--no-fund", "--prefer-offline"]

/** The version of a package that is installed in a folder. */
export const versionOf = (folder: string, name: string): string =>
  JSON.parse(readFileSync(join(folder, "node_modules", name, "package.json"), "utf8")).version

/** Runs one of this project's compilers in a folder, with strict options and the types of Node.js. */
export const compile = (
  folder: string,
  args: ReadonlyArray<string>,
  compiler: "tsgo" | "tsc" = "tsgo"
): Promise<string> => {
  // Effect's own declarations need types that it does not install.
  const options = "--strict --exactOptionalPropertyTypes --skipLibCheck --module nodenext --target es2022 --types node"
  const types = ["--typeRoots", join(root, "node_modules", "@types")]
  return succeed(join(root, "node_modules", ".bin", compiler), [...options.split(" "), ...types, ...args], folder)
}

/** The subpaths that each edition has, such as `/Redis`. That of the main entry point is empty. */
export const subpaths: ReadonlyArray<string> = entries.map(({ name }) => name.slice(1))

/** The name by which a program imports an edition. */
export const nameOf = (edition: Edition): string => (edition === 3 ? "effect-ghostdb" : "effect-ghostdb/v4")

/** How the compiler's advice to import an edition begins. */
export const adviceFor = (edition: Edition): string => `With Effect ${edition === 3 ? 3 : "4.1 or later"}, import`

/**
 * README's first program with a store, which is also JavaScript: unchanged for Effect 4, and with the import that
 * its comment names for Effect 3.
 */
export const firstProgram = (edition: Edition): string => {
  const blocks = programsOf(readFileSync(join(root, "README.md"), "utf8")).flatMap(({ blocks }) => blocks)
  const code = blocks.find((block) => block.includes("GhostDB.store(")) ?? ""
  ok(code.includes(`from "${nameOf(4)}" // Effect 3: "${nameOf(3)}"`))
  return edition === 3 ? importingRoot(code) : code
}

/**
 * Checks that each entry point of the other edition fails in a project with one edition's Effect, naming the right one,
 * and that the stack trace of an ordinary mistake gives no such advice.
 */
export const checkWrongImports = async (folder: string, edition: Edition, command: ReadonlyArray<string>) => {
  const [runtime = "", ...args] = command
  for (const subpath of subpaths) {
    const wrong = `${nameOf(edition === 3 ? 4 : 3)}${subpath}`
    writeFileSync(join(folder, "wrong.mjs"), `import "${wrong}"\n`)
    const { stderr } = await run(runtime, [...args, "wrong.mjs"], folder)
    const advice = `with-effect-${edition === 3 ? 3 : "4.1-or-later"}-import/${nameOf(edition)}${subpath}.js`
    ok(stderr.includes(advice), `${wrong}: ${stderr}`)
  }
  const mistake = `import { Schema } from "effect"
import { GhostDB } from "${nameOf(edition)}"
GhostDB.store("user", Schema.String, { ttl: "5 mins" })`
  writeFileSync(join(folder, "wrong.mjs"), mistake)
  const { stderr } = await run(runtime, [...args, "wrong.mjs"], folder)
  ok(stderr.includes("a TTL is") && !/(needs|with)-effect-/.test(stderr), stderr)
}

/**
 * The options of `ghostdb serve` in the compose file, changed to loopback, a free port and a nodes file in this folder.
 */
export const composeOptions = (): ReadonlyArray<string> => {
  const compose = readFileSync(join(root, "examples", "compose.yaml"), "utf8")
  const command = /^ {2}command: node \/package\/dist\/cli\/main\.js serve (.*)$/m.exec(compose)?.[1] ?? ""
  const here = new Map([
    ["--host", "127.0.0.1"],
    ["--port", "0"],
    ["--file", "gdb.conf"]
  ])
  const words = command.split(" ")
  for (const option of here.keys()) ok(words.includes(option))
  return words.map((word, i) => here.get(words[i - 1] ?? "") ?? word)
}

/** The output of {@link firstProgram}. */
export const firstOutput = /price: 3107\.3/

/**
 * Runs embedded nodes of the package installed in a folder during `use`, and writes a nodes file there that names them.
 */
export const serving = async <A>(folder: string, options: ReadonlyArray<string>, use: () => Promise<A>): Promise<A> => {
  const bin = join(folder, "node_modules", ".bin", "ghostdb")
  const server: ChildProcess = spawn(bin, ["serve", ...options], {
    cwd: folder,
    env: environment,
    stdio: ["ignore", "ignore", "inherit"]
  })
  const ended = once(server, "exit")
  try {
    const file = join(folder, "gdb.conf")
    for (let i = 0; i < 600 && !existsSync(file); i++) await delay(50)
    ok(existsSync(file), "ghostdb serve has written no nodes file within thirty seconds")
    const result = await use()
    server.kill("SIGTERM")
    deepStrictEqual(await ended, [0, null])
    ok(!existsSync(file), "ghostdb serve has left its nodes file")
    return result
  } finally {
    if (server.exitCode === null && server.signalCode === null) server.kill("SIGKILL")
  }
}
