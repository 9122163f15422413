/** Packs and installs the package as users get it, and runs it against nodes that it serves itself. */
import { deepStrictEqual, ok } from "node:assert/strict"
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, renameSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import process from "node:process"
import { setTimeout as delay } from "node:timers/promises"
import { programsOf } from "../../docs/programs.ts"
import { root } from "../../docs/snippets.ts"
import { entries } from "../../support/entries.ts"

export { root }

/** A new folder outside the project, so that nothing is resolved from the project. */
export const temporary = (name: string): string => mkdtempSync(join(realpathSync(tmpdir()), `ghostdb-${name}-`))

const { GHOSTDB_NODES: _nodes, NODE_OPTIONS: _options, ...others } = process.env

/** The variables of this process, without those that would change what a user's program does. */
export const environment: NodeJS.ProcessEnv = { ...others, DENO_NO_UPDATE_CHECK: "1" }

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

/** TypeScript 7. `node_modules/.bin/tsc` may be that or TypeScript 6, which is installed for its API. */
export const tsc = join(root, "node_modules", "@typescript", "native", "bin", "tsc")

/** Checks the types of files in a folder, with strict options and the types of Node.js. */
export const typeCheck = (folder: string, args: ReadonlyArray<string>): Promise<string> => {
  // Effect's own declarations need types that it does not install.
  const options =
    "--noEmit --strict --exactOptionalPropertyTypes --skipLibCheck --module nodenext --allowImportingTsExtensions"
  const types = ["--types", "node", "--typeRoots", join(root, "node_modules", "@types")]
  return succeed(process.execPath, [tsc, ...options.split(" "), ...types, ...args], folder)
}

/** The package's subpaths, such as `/Redis`. That of the main entry point is empty. */
export const subpaths: ReadonlyArray<string> = entries.map(({ name }) => name.slice(1))

/** README's first program with a store, which is also JavaScript. */
export const firstProgram = (): string => {
  const blocks = programsOf(readFileSync(join(root, "README.md"), "utf8")).flatMap(({ blocks }) => blocks)
  const code = blocks.find((block) => block.includes("GhostDB.store("))
  ok(code !== undefined, "README has no program with a store")
  return code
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
