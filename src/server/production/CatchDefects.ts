/**
 * Catches a defect (an unexpected exception) while a request is answered. Otherwise it would end the process, and all
 * entries would be lost.
 */
import * as Effect from "effect/Effect"
import * as Runtime from "effect/Runtime"
import { refusal } from "../node/Requests.js"
import type { NodeReply } from "../node/ServerDialect.js"

/** Logs a defect, and returns the reply to its request. */
export type OnDefect = (defect: unknown) => NodeReply

const failed = refusal(500, "This node has failed to answer the request: see its log")

/** The least time between two logged defects, in milliseconds, since a client can repeat its request without end. */
const logInterval = 60_000

/** The kind of an error and where it arose. Its message is left out, since it may quote the request. */
const traceOf = (defect: unknown): string => {
  if (!(defect instanceof Error)) return typeof defect
  const { message, name, stack = "" } = defect
  const at = stack.indexOf(message)
  return name + (at === -1 ? "" : stack.slice(at + message.length).replace(/^.*/, ""))
}

export const make: Effect.Effect<OnDefect> = Effect.gen(function* () {
  const run = Runtime.runFork(yield* Effect.runtime<never>())
  const clock = yield* Effect.clock
  let loggedAt = -Infinity
  return (defect) => {
    const now = clock.unsafeCurrentTimeMillis()
    if (Math.abs(now - loggedAt) < logInterval) return failed
    loggedAt = now
    run(Effect.annotateLogs(Effect.logError("a request has met a defect: please report it"), "defect", traceOf(defect)))
    return failed
  }
})
