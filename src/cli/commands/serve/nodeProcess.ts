/** Nodes in processes of their own, which are started again if they end or hang. */
import { type ChildProcess, fork } from "node:child_process"
import { extname } from "node:path"
import { fileURLToPath } from "node:url"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { ServeError } from "../../../server/NodeServer.ts"
import { tlsOptions } from "../../../server/production/ServerCertificates.ts"
import type { StandaloneNode } from "../../../server/StandaloneNode.ts"
import type { NodeMessage, ParentMessage } from "./nodeProgram.ts"
import type { NodeSettings } from "./settings.ts"

/** The program of a node's process is beside this file, in the source and in the bundle. */
const program = fileURLToPath(new URL(`nodeProgram${extname(import.meta.url)}`, import.meta.url))

/** A node gets this time to answer its clients and write its last snapshot. Then it is killed. */
const shutdownTimeout = Duration.seconds(110)

/** The delay before a restart doubles each time, between these two limits in milliseconds. */
const firstDelay = 100
const longestDelay = 10_000

/** If a node's process has run for more milliseconds than this, the delay before its restart is `firstDelay`. */
const stableTime = 60_000

const healthCheckInterval = Duration.seconds(5)

/**
 * The number of unanswered health checks in a row after which a node counts as hung. That many checks take a minute,
 * and the busiest node answers within a second. Checks are counted instead of time, so that nodes are not killed after
 * their machine was suspended.
 */
const maxUnanswered = 12

/** Ignores the error if the process has ended. */
const send = (child: ChildProcess, message: ParentMessage): void => void child.send(message, () => {})

const ended = (child: ChildProcess): Effect.Effect<string> =>
  Effect.callback((resume) => {
    const end = () => resume(Effect.succeed(child.signalCode ?? `exit code ${child.exitCode}`))
    if (child.exitCode !== null || child.signalCode !== null) end()
    else child.once("exit", end)
  })

const hangs = Effect.fnUntraced(function* (child: ChildProcess) {
  let unanswered = 0
  const onMessage = (message: NodeMessage) => {
    if (message._tag === "Here") unanswered = 0
  }
  yield* Effect.acquireRelease(
    Effect.sync(() => child.on("message", onMessage)),
    () => Effect.sync(() => child.off("message", onMessage))
  )
  while (unanswered < maxUnanswered) {
    unanswered++
    send(child, { _tag: "Ask" })
    yield* Effect.sleep(healthCheckInterval)
  }
}, Effect.scoped)

/** Waits for the end of the process, and says why it ended. A process that hangs is killed. */
const awaitExit = (child: ChildProcess): Effect.Effect<string> =>
  Effect.raceFirst(ended(child), Effect.asVoid(hangs(child))).pipe(
    Effect.flatMap((reason) => {
      if (reason !== undefined) return Effect.succeed(reason)
      child.kill("SIGKILL")
      return Effect.as(ended(child), "it did not answer for a minute")
    })
  )

/** Asks the node to end, and kills it if it does not. */
const stop = (child: ChildProcess): Effect.Effect<void> =>
  Effect.suspend(() => {
    if (child.connected) child.disconnect()
    return ended(child).pipe(
      Effect.timeoutOption(shutdownTimeout),
      Effect.tap((reason) =>
        Option.isSome(reason) ? Effect.void : Effect.logError("a node's process takes too long to end: killing it")
      ),
      Effect.ensuring(Effect.sync(() => child.kill("SIGKILL")))
    )
  })

interface Launched {
  readonly child: ChildProcess
  readonly port: number
}

const launch = (settings: NodeSettings, isLogJson: boolean): Effect.Effect<Launched, ServeError> =>
  Effect.callback((resume) => {
    const { host, port } = settings
    const child = fork(program, [], { execArgv: [], stdio: ["ignore", "ignore", "inherit", "ipc"] })
    const fail = (cause: string) => resume(Effect.fail(new ServeError({ host, port, cause: new Error(cause) })))
    child.once("error", (error) => fail(error.message))
    child.once("exit", () => fail("its process ended"))
    child.once("message", (message: NodeMessage) => {
      if (message._tag === "Started") resume(Effect.succeed({ child, port: message.port }))
      else if (message._tag === "Failed") fail(message.problem.replace(/^cannot serve GhostDB on [^ ]+: /, ""))
    })
    send(child, { _tag: "Start", settings, isLogJson })
    return Effect.sync(() => child.kill("SIGKILL"))
  })

/** The process is stopped when the scope closes. Until then, it is restarted on the same port. */
export const make = Effect.fnUntraced(function* (
  initialSettings: NodeSettings,
  isLogJson: boolean
): Effect.fn.Return<Omit<StandaloneNode, "address">, ServeError, Scope.Scope> {
  let settings = initialSettings
  let current: Launched | undefined
  const annotateNode = ({ port }: Launched) => Effect.annotateLogs("node", `${settings.host}:${port}`)
  const start = Effect.uninterruptibleMask((restore) =>
    Effect.tap(restore(Effect.suspend(() => launch(settings, isLogJson))), (launched) =>
      Effect.sync(() => {
        current = launched
      })
    )
  )
  yield* Effect.addFinalizer(() => (current === undefined ? Effect.void : annotateNode(current)(stop(current.child))))
  const first = yield* start
  settings = { ...settings, port: first.port }
  const watch = Effect.gen(function* () {
    let { child } = first
    let delay = firstDelay
    for (;;) {
      const [life, reason] = yield* Effect.timed(awaitExit(child))
      yield* Effect.logError("a node's process ended: starting it again").pipe(
        Effect.annotateLogs({ reason }),
        annotateNode(first)
      )
      delay = Duration.toMillis(life) > stableTime ? firstDelay : Math.min(2 * delay, longestDelay)
      yield* Effect.sleep(delay)
      const next = yield* Effect.retry(
        Effect.tapError(start, (error) => Effect.logError(error.message)),
        Schedule.spaced("1 second")
      )
      child = next.child
    }
  })
  yield* Effect.forkScoped(watch)
  return {
    port: first.port,
    renew: (credentials) =>
      Effect.try({
        try: () => {
          // The certificates are checked here, because unusable ones would crash the node's process.
          if (credentials.tls !== undefined) tlsOptions(credentials.tls)
          settings = { ...settings, ...credentials }
          if (current !== undefined) send(current.child, { _tag: "Renew", credentials })
        },
        catch: (cause) => cause
      })
  }
})
