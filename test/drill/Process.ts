/** Starts a process of a service, and sends it requests. */
import { fork } from "node:child_process"
import { Effect, type Scope } from "effect"
import { expect } from "vitest"
import { poll } from "../support/until.ts"
import type { Answer, Request, Route } from "./service.ts"

/** The cap on each process's heap, in MiB. */
export const heap = 128

export interface Process<R extends string = Route> {
  readonly name: string
  readonly ask: (route: R, key?: number) => Effect.Effect<Answer>
  /** As `ask`, for a request that must succeed. */
  readonly get: (route: R, key?: number) => Effect.Effect<number>
  /** Waits for the open requests, sends SIGTERM, and expects the process to end by itself. */
  readonly stop: Effect.Effect<void>
}

interface Options {
  readonly name: string
  readonly file: string
  readonly cwd: string
  readonly env: Readonly<Record<string, string>>
  readonly print: (text: string) => void
  /** Is called if the process ends unasked, or never answers a request. */
  readonly fail: (why: string) => void
}

/** The limit on a request only catches hangs. */
const limitSeconds = 90

export const start = <R extends string = Route>({
  cwd,
  env,
  fail,
  file,
  name,
  print
}: Options): Effect.Effect<Process<R>, never, Scope.Scope> =>
  Effect.gen(function* () {
    const child = yield* Effect.acquireRelease(
      Effect.sync(() => fork(file, { cwd, env, execArgv: [`--max-old-space-size=${heap}`], silent: true })),
      (child) => Effect.sync(() => child.kill("SIGKILL"))
    )
    for (const output of [child.stdout, child.stderr]) output?.on("data", (chunk) => print(`${chunk}`))
    child.on("error", (error) => print(`${error}`))
    const status = () => child.exitCode ?? child.signalCode
    child.once("close", () => child.killed || fail(`${name} has ended with ${status()}`))
    const waitFor = (what: string, condition: () => boolean) => poll(Effect.sync(condition), Boolean, `${name} ${what}`)

    const open = new Map<number, (answer: Answer) => void>()
    let isReady = false
    child.on("message", (answer: Answer & { readonly id: number }) => {
      isReady = true
      open.get(answer.id)?.(answer)
      open.delete(answer.id)
    })
    yield* waitFor("starts", () => isReady)

    let sent = 0
    const ask = (route: R, key = 0) =>
      Effect.callback<Answer>((resume) => {
        const request: Request<R> = { id: sent++, route, key }
        const timer = setTimeout(fail, 1000 * limitSeconds, `${name} does not answer a request to ${route} ${key}`)
        open.set(request.id, (answer) => {
          clearTimeout(timer)
          resume(Effect.succeed(answer))
        })
        child.send(request)
        return Effect.sync(() => clearTimeout(timer))
      })
    const get = (route: R, key?: number) =>
      Effect.map(ask(route, key), (answer) => ("value" in answer ? answer.value : expect.fail(answer.error)))
    const stop = Effect.gen(function* () {
      yield* waitFor("answers its open requests", () => open.size === 0)
      child.kill("SIGTERM")
      yield* waitFor("ends by itself once its layer has closed", () => status() !== null)
      expect(status(), `the exit code of ${name}`).toBe(0)
    })
    return { name, ask, get, stop }
  })
