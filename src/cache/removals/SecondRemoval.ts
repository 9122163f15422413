/**
 * Sends the removal of a failed write once more, a little later.
 *
 * A write that fails may have left a statement on its way: a stream or a timeout has stopped waiting for it, or its
 * connection has broken. The database then commits after the first removal, and a reader may have cached the old row.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as ClientContext from "../../backend/ClientContext.js"
import * as Clocks from "../../runtime/Clocks.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as AfterWrite from "./AfterWrite.js"
import type { Removal } from "./Removals.js"
import * as RetryQueue from "./RetryQueue.js"

/** The second removal follows the first after this many milliseconds, or after fewer if the client closes. */
const delay = { open: 5000, closing: 1000 }

/** Waits until the second removal is due. A script that ends with the failure must give its statements some time too. */
const due = (queue: RetryQueue.RetryQueue, clock: Clock.Clock, failedAt: number) =>
  Effect.flatMap(Effect.raceFirst(queue.awaitClosing, Fibers.sleepUntil(clock, failedAt + delay.open)), () => {
    const passed = Fibers.now(clock) - failedAt
    // A clock that has not moved is a test's, and no test should wait for it.
    if (passed === 0 || passed >= delay.closing) return Effect.void
    return Effect.withClock(Effect.sleep(delay.closing - passed), Clocks.real())
  })

/** Starts the fiber that sends the removal when it is due, and when the `previous` one has been sent. */
export const start = Effect.fnUntraced(function* (removal: Removal, previous: Fiber.RuntimeFiber<void> | undefined) {
  const { context } = removal.backend
  const queue = RetryQueue.of(context)
  const isOpen = () => !queue.isClosed && ClientContext.willClose(context)
  if (removal.isSentOnce === true || removal.keys.length === 0 || !isOpen()) return previous
  const clock = yield* Effect.clock
  const failedAt = Fibers.now(clock)
  const send = Effect.gen(function* () {
    yield* due(queue, clock, failedAt)
    if (previous !== undefined) yield* Fibers.stay(Fiber.await(previous))
    if (isOpen()) yield* AfterWrite.send([removal])
  })
  const release = queue.hold({ kind: "write", keys: () => removal.keys })
  const fiber = yield* Effect.forkDaemon(Effect.interruptible(send))
  fiber.addObserver(release)
  // `awaitIdle` would hang on a test clock, so it waits for this fiber only where work ends with its request.
  if (context.isolatesCallers) ClientContext.tasksOf(context).add(fiber)
  return fiber
})
