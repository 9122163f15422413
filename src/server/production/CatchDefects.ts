/** Catches a defect while a request is answered. Otherwise it would end the process, and all entries would be lost. */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { LogThrottle } from "../../core/runtime/LogThrottle.ts"
import { refusal } from "../node/CommonRoutes.ts"
import type { NodeReply } from "../node/ServerDialect.ts"

/** Logs a defect, and returns the reply to its request. */
export type OnDefect = (defect: unknown) => NodeReply

const failed = refusal(500, "This node has failed to answer the request: see its log")

const report = "a request has met a defect: please report it"

/** The kind of an error and where it arose. Its message is left out, since it may quote the request. */
const traceOf = (defect: unknown): string => {
  if (!(defect instanceof Error)) return typeof defect
  const { message, name, stack = "" } = defect
  const at = stack.indexOf(message)
  return name + (at === -1 ? "" : stack.slice(at + message.length).replace(/^.*/, ""))
}

export const make: Effect.Effect<OnDefect> = Effect.gen(function* () {
  const run = Effect.runForkWith(yield* Effect.context<never>())
  const clock = yield* Clock.Clock
  // A client can repeat its request without end.
  const throttle = new LogThrottle()
  return (defect) => {
    if (throttle.admit(report, Fibers.now(clock)))
      run(Effect.annotateLogs(Effect.logError(report), "defect", traceOf(defect)))
    return failed
  }
})
