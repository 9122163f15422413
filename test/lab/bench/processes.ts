/** Processes that the benchmark starts, and ends with the scope: its own scripts, and servers of other products. */
import { type ChildProcess, spawn } from "node:child_process"
import { connect } from "node:net"
import { Data, Effect, type Option, Queue, Schedule, type Scope } from "effect"
import { freePort } from "../../support/ports.ts"
import { fixedHeap } from "./calls/heap.ts"

/** A process failed to start, to answer or to keep running. */
export class ProcessError extends Data.TaggedError("ProcessError")<{ readonly message: string }> {}

/** A script's answer takes at most as long as its rounds. */
const patience = "2 minutes"

const started = (command: string, args: ReadonlyArray<string>, options: { readonly ipc: boolean }) =>
  Effect.acquireRelease(
    Effect.sync(() =>
      spawn(command, args, {
        stdio: ["ignore", "ignore", options.ipc ? "inherit" : "ignore", ...(options.ipc ? ["ipc" as const] : [])]
      })
    ),
    (child) =>
      Effect.callback<void>((resume) => {
        if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return resume(Effect.void)
        child.once("exit", () => resume(Effect.void))
        child.kill()
      })
  )

/** Fails when the process ends or cannot be started. */
const ended = (child: ChildProcess, name: string) =>
  Effect.callback<never, ProcessError>((resume) => {
    const fail = (why: string) => resume(new ProcessError({ message: `${name}: ${why}` }))
    const onError = (error: Error) => fail(error.message)
    const onExit = (code: number | null, signal: string | null) => fail(`has ended with ${code ?? signal}`)
    if (child.exitCode !== null || child.signalCode !== null) onExit(child.exitCode, child.signalCode)
    child.once("error", onError)
    child.once("exit", onExit)
    return Effect.sync(() => child.off("error", onError).off("exit", onExit))
  })

/** A script of the benchmark in its own process. */
export interface Script {
  /** Waits for its next message. */
  readonly receive: Effect.Effect<unknown, ProcessError>
  /** Sends a message and waits for the answer. */
  readonly ask: (message: number | object | string) => Effect.Effect<unknown, ProcessError>
}

/** Starts a script, on this Node.js with a fixed heap unless `nodeArgs` and `runtime` say otherwise. */
export const script = (
  path: string,
  args: ReadonlyArray<string>,
  nodeArgs: ReadonlyArray<string> = fixedHeap,
  runtime = process.execPath
): Effect.Effect<Script, never, Scope.Scope> =>
  Effect.gen(function* () {
    const child = yield* started(runtime, [...nodeArgs, path, ...args], { ipc: true })
    const messages = yield* Queue.unbounded<unknown>()
    child.on("message", (message) => Queue.offerUnsafe(messages, message))
    const name = [path, ...args].join(" ")
    const receive = Queue.take(messages).pipe(
      Effect.raceFirst(ended(child, name)),
      Effect.timeoutOrElse({
        duration: patience,
        orElse: () => Effect.fail(new ProcessError({ message: `${name}: no answer` }))
      })
    )
    return {
      receive,
      ask: (message) =>
        Effect.andThen(
          Effect.sync(() => child.send(message)),
          receive
        )
    }
  })

const accepts = (port: number) =>
  Effect.callback<void, ProcessError>((resume) => {
    const socket = connect(port, "127.0.0.1")
    socket.once("connect", () => {
      socket.destroy()
      resume(Effect.void)
    })
    socket.once("error", (error) => resume(new ProcessError({ message: error.message })))
  })

/** The version that a program reports, or none if it is not installed. */
export const version = (command: string, flag: string): Effect.Effect<Option.Option<string>> =>
  Effect.callback((resume) => {
    const child = spawn(command, [flag])
    let text = ""
    const read = (chunk: Buffer) => {
      text += chunk.toString()
    }
    child.stdout.on("data", read)
    child.stderr.on("data", read)
    child.once("error", () => resume(Effect.succeedNone))
    child.once("close", () => resume(Effect.succeedSome(text.split("\n")[0] ?? "")))
  })

/**
 * Starts a server of another product on a free port, and waits until it accepts connections. Tries again with another
 * port if it ends.
 */
export const program = (
  command: string,
  args: (port: number) => ReadonlyArray<string>
): Effect.Effect<{ readonly id: number; readonly port: number }, ProcessError, Scope.Scope> =>
  Effect.gen(function* () {
    const port = yield* freePort
    const child = yield* started(command, args(port), { ipc: false })
    yield* accepts(port).pipe(
      Effect.retry(Schedule.spaced("20 millis").pipe(Schedule.upTo({ duration: "5 seconds" }))),
      Effect.raceFirst(ended(child, command))
    )
    return { id: child.pid ?? 0, port }
  }).pipe(Effect.retry({ times: 2 }))
