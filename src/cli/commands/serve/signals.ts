/**
 * Handles the signals of nodes for production: SIGHUP reads tokens and certificates again, and the others end the
 * process.
 */
import { isatty } from "node:tty"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import * as ServerCertificates from "../../../server/production/ServerCertificates.ts"
import type { Credentials, StandaloneNode } from "../../../server/StandaloneNode.ts"
import { UsageError } from "../../terminal/exit.ts"
import { credentialsOf, type ServeOptions } from "./settings.ts"

const names = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"] as const

/** Whether the terminal has closed, which also causes a SIGHUP. `isTTY` does not change then, but `isatty` does. */
const hasLostTerminal = (): boolean => process.stderr.isTTY === true && !isatty(2)

export interface Signals {
  /** Waits for a signal that asks to end. Later ones are ignored, since the nodes may be saving their entries. */
  readonly end: Effect.Effect<NodeJS.Signals>
  readonly reload: Effect.Effect<void>
}

/** Handles signals until the scope closes or, after a signal to end, until the process has ended. */
export const make: Effect.Effect<Signals, never, Scope.Scope> = Effect.gen(function* () {
  const ends = yield* Queue.unbounded<NodeJS.Signals>()
  const reloads = yield* Queue.sliding<void>(1)
  let isEnding = false
  const onSignal = (name: NodeJS.Signals) => {
    if (name === "SIGHUP" && !hasLostTerminal()) Queue.offerUnsafe(reloads, undefined)
    else {
      isEnding = true
      Queue.offerUnsafe(ends, name)
    }
  }
  yield* Effect.acquireRelease(
    Effect.sync(() => {
      for (const name of names) process.on(name, onSignal)
    }),
    () =>
      Effect.sync(() => {
        if (!isEnding) for (const name of names) process.off(name, onSignal)
      })
  )
  return { end: Queue.take(ends), reload: Queue.take(reloads) }
})

/** At each `reload`, reads the tokens and certificates again for the nodes, which were started with `first`. */
export const renewing = (
  nodes: ReadonlyArray<Pick<StandaloneNode, "renew">>,
  options: ServeOptions,
  first: Credentials,
  reload: Effect.Effect<void>
) => {
  let inUse = first
  return Effect.gen(function* () {
    yield* reload
    const credentials = yield* credentialsOf(options)
    const now = yield* Clock.currentTimeMillis
    const message = ServerCertificates.expiredWarning(credentials.tls, now)
    // An expired certificate is refused, unless the one in use has expired too: tokens must still be renewable then.
    if (message !== undefined && ServerCertificates.expiredWarning(inUse.tls, now) === undefined)
      return yield* new UsageError({ message })
    yield* Effect.forEach(nodes, ({ renew }) => renew(credentials), { discard: true })
    inUse = credentials
    yield* ServerCertificates.warn(credentials.tls)
    yield* Effect.logInfo("read the tokens and certificates again")
  }).pipe(
    Effect.catch((error) =>
      Effect.logError(
        `the tokens and certificates stay as they were: ${error instanceof Error ? error.message : String(error)}`
      )
    ),
    Effect.forever,
    Effect.forkScoped
  )
}
