/** Packs and installs the package as users get it, and runs it against nodes that it serves itself. */
import { deepStrictEqual, ok } from "node:assert/strict"
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, mkdtempSync, readFileSync, realpathSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import process from "node:process"
import { setTimeout as delay } from "node:timers/promises"
import { root, snippets } from "../../docs/snippets.js"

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
  env: Readonly<Record<string, string>> = {}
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
  env?: Readonly<Record<string, string>>
): Promise<string> => {
  const { code, stderr, stdout } = await run(command, args, cwd, env)
  if (code !== 0) throw new Error(`${command} ${args.join(" ")} ended with ${code}\n${stdout}\n${stderr}`)
  return stdout
}

/**
 * Packs the project into a folder, after a new build unless `build` is false. Returns the tarball's path and the files
 * in it.
 */
export const pack = async (
  folder: string,
  { build = true } = {}
): Promise<{ readonly tarball: string; readonly paths: ReadonlyArray<string> }> => {
  const scripts = build ? [] : ["--ignore-scripts"]
  const packed = await succeed("npm", ["pack", "--json", ...scripts, "--pack-destination", folder], root)
  // The build's output comes first.
  const [{ filename, files }] = JSON.parse(packed.slice(packed.search(/^\[/m)))
  return {
    tarball: join(folder, filename),
    paths: files.map(({ path }: { readonly path: string }) => path)
  }
}

/** npm options for temporary folders. */
export const quiet = ["--no-audit", "--no-fund", "--prefer-offline"]

/** The other packages that README's command installs. */
export const peersOfReadme = (): ReadonlyArray<string> => {
  const command = /^npm install .*git\+URL (.*)$/m.exec(readFileSync(join(root, "README.md"), "utf8"))?.[1]
  const peers = command?.split(" ") ?? []
  ok(peers.length === 3)
  return peers
}

/** The importable entry points of the package installed in a folder. */
export const entryPoints = (folder: string): ReadonlyArray<string> => {
  const manifest = JSON.parse(readFileSync(join(folder, "node_modules", "effect-ghostdb", "package.json"), "utf8"))
  const names = Object.keys(manifest.exports).filter((name) => !name.endsWith(".json"))
  ok(names.length > 20)
  return names.map((name) => name.replace(".", "effect-ghostdb"))
}

/** README's first program, unchanged. */
export const firstProgram = (): string => {
  const code = snippets.readme()[0]?.code ?? ""
  ok(code.includes("GhostDBLive("))
  return code
}

/** {@link firstProgram} in JavaScript: the same without types. */
export const firstProgramInJavaScript = (): string => firstProgram().replaceAll("(symbol: string)", "(symbol)")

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
