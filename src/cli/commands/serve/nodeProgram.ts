/**
 * The program of a child process in which `ghostdb serve` runs one node. It gets its settings as a message, and replies
 * with its port or with the reason why it cannot serve. It shuts down gracefully when its parent disconnects or ends,
 * or at SIGTERM.
 */
import { writeSync } from "node:fs"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as StandaloneNode from "../../../server/StandaloneNode.ts"
import { withLog } from "./log.ts"
import { type NodeSettings, optionsOf } from "./settings.ts"

/** The messages that the parent sends. `Start`, with the settings, comes first. */
export type ParentMessage =
  | { readonly _tag: "Start"; readonly settings: NodeSettings; readonly isLogJson: boolean }
  | { readonly _tag: "Renew"; readonly credentials: StandaloneNode.Credentials }
  | { readonly _tag: "Ask" }

/** What the node sends: whether it serves, and then an answer to each `Ask`. */
export type NodeMessage =
  | { readonly _tag: "Started"; readonly port: number }
  | { readonly _tag: "Failed"; readonly problem: string }
  | { readonly _tag: "Here" }

/** Ignores the error if the parent has ended. */
const send = (message: NodeMessage): void => void process.send?.(message, undefined, undefined, () => {})

const ended = Effect.callback<void>((resume) => {
  const end = () => resume(Effect.void)
  process.on("disconnect", end)
  process.on("SIGTERM", end)
})

const log = (line: string) => {
  try {
    writeSync(2, line)
  } catch {
    // Nobody reads the log, or the disk is full. The node goes on serving.
  }
}

const renewals = Effect.runSync(Queue.unbounded<StandaloneNode.Credentials>())

const serve = (settings: NodeSettings, isLogJson: boolean) =>
  StandaloneNode.make(optionsOf(settings)).pipe(
    Effect.matchEffect({
      onFailure: ({ message }) => Effect.sync(() => send({ _tag: "Failed", problem: message })),
      onSuccess: ({ port, renew }) => {
        send({ _tag: "Started", port })
        // A renewal should not fail here, since the parent has already checked the certificates.
        return Effect.forever(Effect.flatMap(Queue.take(renewals), (next) => Effect.orDie(renew(next))))
      }
    }),
    Effect.scoped,
    Effect.raceFirst(ended),
    withLog(isLogJson, log)
  )

// A terminal sends these signals to the parent too. They are ignored here, because the parent stops this process.
for (const signal of ["SIGINT", "SIGHUP", "SIGQUIT"] as const) process.on(signal, () => {})

process.on("message", (message: ParentMessage) => {
  switch (message._tag) {
    case "Start":
      Effect.runCallback(serve(message.settings, message.isLogJson), { onExit: () => process.exit() })
      break
    case "Renew":
      Queue.offerUnsafe(renewals, message.credentials)
      break
    case "Ask":
      send({ _tag: "Here" })
  }
})
