/**
 * Sends the removals of a failed write or commit once more, a little later.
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
const due = (context: ClientContext.ClientContext, clock: Clock.Clock, failedAt: number) =>
  Effect.flatMap(
    Effect.raceFirst(RetryQueue.of(context).awaitClosing, Fibers.sleepUntil(clock, failedAt + delay.open)),
    () => {
      const left = failedAt + delay.closing - Fibers.now(clock)
      // This sleep is not the Clock's, because a test's clock stands still while its scope closes.
      return left <= 0 || context.isInProcess ? Effect.void : Effect.withClock(Effect.sleep(left), Clocks.real())
    }
  )

const isOpen = (context: ClientContext.ClientContext) =>
  context.isOff !== true && !RetryQueue.of(context).isClosed && ClientContext.willClose(context)

/**
 * Starts a fiber for each client, which sends its removals when they are due and the `previous` fiber has ended. It
 * gives the last of these fibers.
 */
export const start = Effect.fnUntraced(function* (all: ReadonlyArray<Removal>, previous?: Fiber.RuntimeFiber<void>) {
  const wanted = all.filter(({ isSentOnce, keys }) => isSentOnce !== true && keys.length > 0)
  const clock = yield* Effect.clock
  const failedAt = Fibers.now(clock)
  let last = previous
  for (const context of new Set(wanted.map(({ backend }) => backend.context).filter(isOpen))) {
    const [before, removals] = [last, wanted.filter(({ backend }) => backend.context === context)]
    const send = Effect.gen(function* () {
      yield* due(context, clock, failedAt)
      if (before !== undefined) yield* Fibers.stay(Fiber.await(before))
      if (isOpen(context)) yield* AfterWrite.send(removals)
    })
    const release = RetryQueue.of(context).hold({ kind: "write", keys: () => removals.flatMap(({ keys }) => keys) })
    last = yield* Effect.forkDaemon(Effect.interruptible(send))
    last.addObserver(release)
    // `awaitIdle` would hang on a test clock, so it waits for this fiber only where work ends with its request.
    if (context.isolatesCallers) ClientContext.tasksOf(context).add(last)
  }
  return last
})
