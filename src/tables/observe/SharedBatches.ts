/**
 * Attributes the statements of a `RequestResolver`'s batch to every load (a computation of a cached value) that the
 * batch answers, so that each depends on the rows that were read. It serves `Outbox.layer`: `Waits.ts` does the same
 * for those of `PgCache`.
 *
 * Say loads A and B each request a user, and one batch fetches both. Effect runs it with A's context, so only A records
 * its statement. When B gets its answer, it copies A's statements. B's result is not cached if A's recording is
 * incomplete, or if the two have different services, since nothing shows which of those the batch has read.
 */
import * as Fiber from "effect/Fiber"
import * as Watched from "../../cache/context/Watched.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as Services from "../../core/runtime/CallerIdentity.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Callers from "./Callers.ts"
import type { Recording } from "./Recording.ts"

/**
 * The recording of the load whose context this is. It also tells the load's own fiber from a resolver's batch, which
 * likewise has no parent, and only the services of the fiber that started it.
 */
export const Owner = Fibers.reference<Recording | undefined>("effect-ghostdb/Observe/owner", undefined)

/** Runs when `fiber` gets the answer to a request. `isAnnounced` says that the resolver knows its callers. */
const onAnswer: Watched.OnAnswer = (fiber, isAnnounced) => {
  const own = fiber.getRef(Owner)
  if (own === undefined) return
  const [answerer, recordings] = [Fiber.getCurrent(), Callers.recordingsOf(EnclosingLoads.of(fiber))]
  // If a promise answers, no fiber is running, and nothing shows its batch. A running batch of this load is assumed.
  const isOwnBatch = answerer === undefined && Watched.hasBatch((batch) => batch.getRef(Owner) === own)
  const owner = isOwnBatch ? own : answerer?.getRef(Owner)
  if (owner === own) {
    own.hasBegunBatch = true
    // Outside a batch, the load has given its request up, so the batch may run with the next caller's context.
    if (answerer !== undefined && !Callers.isInBatch(answerer)) own.onUnseen()
    return
  }
  // A cache store's own resolver passes the tags of each entry on to its caller, and does not run as a part of that
  // caller.
  const servedLoads = answerer && EnclosingLoads.of(answerer)
  if (isAnnounced && servedLoads !== undefined && !EnclosingLoads.of(fiber).some((load) => servedLoads.includes(load)))
    return
  const canShare =
    answerer !== undefined &&
    owner?.isComplete === true &&
    Services.ofContext(answerer.context) === Services.ofContext(fiber.context)
  for (const recording of recordings) {
    if (canShare) recording.join(owner, { statements: 0, clockReads: 0 })
    else recording.refuseBatch()
  }
}

/** Begins to follow the answers of all loads that have an {@link Owner}. */
export const follow = (): void => Watched.onAnswers(onAnswer)
