/** Sends the removals that follow a write to the database. That may have committed, so its caller gets no error. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as WarningLog from "../../backend/WarningLog.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Order from "./Order.js"
import { attempt, type Removal } from "./Removals.js"
import * as RetryQueue from "./RetryQueue.js"
import { Sending } from "./Sending.js"

const message = "GhostDB: a removal after a write or a transaction has failed, and is being retried"

/** Tries a step, and leaves what fails to the retry queue, with the steps after it. It says whether all was confirmed. */
const sendStep = /* @__PURE__ */ Effect.fnUntraced(function* (
  step: Removal,
  sending: Sending,
  later: () => ReadonlyArray<Removal>
) {
  const failure = yield* attempt(step)
  const failed = new Set(failure?.keys)
  const outcome = { stored: [], removed: step.keys.filter((key) => !failed.has(key)), failed: [...failed] }
  yield* sending.end(outcome, failure === undefined ? [] : later())
  const { context } = step.backend
  if (failure !== undefined && !RetryQueue.of(context).isClosed)
    yield* WarningLog.warn(context, message, failure.reason)
  return failure === undefined
})

const sendSteps = /* @__PURE__ */ Effect.fnUntraced(function* (
  steps: ReadonlyArray<Removal>,
  caller: Fiber.RuntimeFiber<unknown, unknown>
) {
  const isWrapped = steps.some(({ backend }) => backend.wrapper !== undefined)
  for (const [at, step] of steps.entries()) {
    const later = () => steps.slice(at + 1)
    if (yield* sendStep(step, new Sending(step, caller, isWrapped), later)) continue
    // One dead server must not keep the entries of the others alive. The order comes with the repeats, so these need none.
    for (const rest of Order.together(later())) {
      const once = { ...rest, isSentOnce: true }
      yield* sendStep(once, new Sending(once, caller, isWrapped), () => [])
    }
    return
  }
})

/**
 * Sends removals in their order.
 *
 * Effect 3 passes an interruption on to the children of an uninterruptible fiber, and a service around the client may
 * have some, for a timeout. So they are sent by a fiber of their own, which nobody interrupts.
 */
export const send = (removals: ReadonlyArray<Removal>): Effect.Effect<void> => {
  const steps = Order.steps(removals)
  if (steps.length === 0) return Effect.void
  return Fibers.withCaller((caller) => Effect.forkDaemon(Effect.interruptible(sendSteps(steps, caller)))).pipe(
    Effect.flatMap((fiber) => Fibers.stay(Fiber.join(fiber))),
    Effect.uninterruptible
  )
}
