/** Runs the command in this process, or its build in its own process, with pipes or on a pseudo-terminal. */
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { mkdirSync, mkdtempSync, rmSync } from "node:fs"
import { join } from "node:path"
import { Readable } from "node:stream"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import * as NodePath from "@effect/platform-node/NodePath"
import * as NodeTerminal from "@effect/platform-node/NodeTerminal"
import { assert } from "@effect/vitest"
import { Deferred, Effect, Fiber, Layer } from "effect"
import { run } from "../../src/cli/Cli.ts"
import { type Sink, Stdio } from "../../src/cli/terminal/Standard.ts"
import * as Later from "../../src/core/runtime/Later.ts"

const root = fileURLToPath(new URL("../../", import.meta.url))

/** Builds the command into its own folder inside the package, so that it can import the package by its name. */
export const build = async (): Promise<{ readonly main: string; readonly remove: () => void }> => {
  mkdirSync(join(root, "build"), { recursive: true })
  const folder = mkdtempSync(join(root, "build", "cli-"))
  await promisify(execFile)(process.execPath, [join(root, "src", "build", "command.ts"), folder])
  return { main: join(folder, "main.js"), remove: () => rmSync(folder, { recursive: true }) }
}

/** The result of a process. */
export interface Ended {
  /** The exit code, or the name of the signal that ended it. */
  readonly code: number | string | null
  readonly stdout: string
  readonly stderr: string
}

/** A running process. */
export interface Running {
  readonly child: ChildProcess
  /** Its standard output so far. */
  readonly stdout: () => string
  readonly ended: Effect.Effect<Ended>
}

/** The options of {@link start}. */
export interface StartOptions {
  readonly env?: Readonly<Record<string, string>>
  /** Standard input, which is then closed. With `"open"`, the test writes to it. Default: empty. */
  readonly input?: string | Buffer | "open"
  readonly cwd?: string
}

const environment = (env: Readonly<Record<string, string>> = {}) => {
  const { FORCE_COLOR: _force, GHOSTDB_NODES: _nodes, NO_COLOR: _colour, ...rest } = process.env
  return { ...rest, TERM: "xterm-256color", ...env }
}

/** Starts a process. If it still runs when the scope closes, it is killed. */
export const start = (command: string, args: ReadonlyArray<string>, { cwd, env, input = "" }: StartOptions = {}) =>
  Effect.gen(function* () {
    const ended = yield* Deferred.make<Ended>()
    let stdout = ""
    let stderr = ""
    const child = yield* Effect.acquireRelease(
      Effect.sync(() => {
        const child = spawn(command, args, { cwd, env: environment(env), stdio: "pipe" })
        child.stdout.setEncoding("utf8").on("data", (text: string) => {
          stdout += text
        })
        child.stderr.setEncoding("utf8").on("data", (text: string) => {
          stderr += text
        })
        // A process that does not read its input may end before it is written.
        child.stdin.on("error", () => undefined)
        if (input !== "open") child.stdin.end(input)
        child.on("close", (code, signal) => {
          Later.complete(ended, Effect.succeed({ code: code ?? signal, stdout, stderr }))
        })
        return child
      }),
      (child) =>
        Effect.suspend(() => {
          if (child.exitCode !== null || child.signalCode !== null) return Effect.void
          child.kill("SIGKILL")
          return Effect.asVoid(Deferred.await(ended))
        })
    )
    const running: Running = { child, stdout: () => stdout, ended: Deferred.await(ended) }
    return running
  })

const quote = (word: string) => `'${word.replaceAll("'", "'\\''")}'`

/**
 * Runs a command on a pseudo-terminal of 24 rows and 100 columns, with `script` of util-linux. Its two outputs are
 * mixed there, and lines end with `\r\n`. First come the terminal's device and its settings, then the command's output,
 * then the settings again, and `exit <code>`.
 */
export const onTerminal = (command: string, args: ReadonlyArray<string>, options: Omit<StartOptions, "input"> = {}) =>
  start(
    "script",
    [
      "--quiet",
      "--command",
      [
        'tty; stty rows 24 cols 100; echo "settings $(stty -g)"',
        [command, ...args].map(quote).join(" "),
        'code=$?; echo; echo "settings $(stty -g)"; echo "exit $code"'
      ].join("\n"),
      "/dev/null"
    ],
    { ...options, input: "open" }
  )

/** The command's output and exit code from {@link onTerminal}. Fails if the command changed the terminal's settings. */
export const session = ({ code, stdout }: Ended) => {
  const parts = /^(\S+)\nsettings (\S+)\n([\s\S]*)\nsettings (\S+)\nexit (\d+)\n$/.exec(stdout.replaceAll("\r", ""))
  const [, tty, before, text = "", after, exit] = parts ?? []
  assert.deepStrictEqual([code, tty?.startsWith("/dev/"), after], [0, true, before], stdout)
  return { text, exit: Number(exit) }
}

/** A text without colours and other escape sequences. */
export const plain = (text: string) => text.replace(/\u001b\[[\d;?]*[A-Za-z]/g, "").replaceAll("\r", "")

const platform = Layer.mergeAll(NodeFileSystem.layer, NodePath.layer, NodeTerminal.layer)

/** The options of {@link startHere}. */
export interface RunHereOptions {
  /** Standard input. Default: nothing. */
  readonly input?: string | Buffer
  /** The value of `GHOSTDB_NODES`. */
  readonly nodes?: string | undefined
  /** The value of `GHOSTDB_HEADERS`. */
  readonly headers?: string
  /** The other environment variables. Default: none. */
  readonly env?: Readonly<Record<string, string>>
  /** If given, the outputs are terminals with lines of this length. */
  readonly columns?: number
}

/** Starts the command in this process. Returns a fiber that ends with the exit code, and the output so far. */
export const startHere = (
  args: ReadonlyArray<string>,
  { columns, env = {}, headers, input = "", nodes }: RunHereOptions = {}
) =>
  Effect.gen(function* () {
    const sink = () => {
      let text = ""
      const sink: Sink = {
        isTTY: columns !== undefined,
        columns,
        write: (part, done) => {
          text += part
          done()
        }
      }
      return { sink, text: () => text }
    }
    const [output, error] = [sink(), sink()]
    const fiber = yield* run(args).pipe(
      Effect.provide(platform),
      Effect.provideService(Stdio, {
        input: Readable.from([Buffer.from(input)]),
        output: output.sink,
        error: error.sink,
        env: { GHOSTDB_NODES: nodes, GHOSTDB_HEADERS: headers, ...env }
      }),
      Effect.forkChild
    )
    return { fiber, stdout: output.text, stderr: error.text }
  })

/** Runs the command in this process to its end. */
export const runHere = (args: ReadonlyArray<string>, options?: RunHereOptions): Effect.Effect<Ended> =>
  Effect.flatMap(startHere(args, options), ({ fiber, stderr, stdout }) =>
    Effect.map(Fiber.join(fiber), (code) => ({ code, stdout: stdout(), stderr: stderr() }))
  )
