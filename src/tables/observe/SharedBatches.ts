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
 * The recording of the load whose context this is. A fiber without a parent, and with just its starter's services, would
 * pass for a resolver's batch, so this also tells the load's own fiber apart.
 */
export const Owner = Fibers.reference<Recording | undefined>("effect-ghostdb/Observe/owner", undefined)

const onAnswer: Watched.OnAnswer = (fiber, isAnnounced) => {
  const own = fiber.getRef(Owner)
  if (own === undefined) return
  const [server, recordings] = [Fiber.getCurrent(), Callers.recordingsOf(EnclosingLoads.of(fiber))]
  // Nothing shows which batch a promise works for.
  const isOwn = server === undefined && Watched.hasBatch((batch) => batch.getRef(Owner) === own)
  const owner = isOwn ? own : server?.getRef(Owner)
  if (owner === own) {
    own.hasBegunBatch = true
    // It has given the request up, so its batch may run with the context of the next caller.
    if (server !== undefined && !Callers.isInBatch(server)) own.onUnseen()
    return
  }
  // A cache store's own resolver passes the tags of each entry on to its caller, and does not run as a part of that
  // caller.
  const servedLoads = server && EnclosingLoads.of(server)
  if (isAnnounced && servedLoads !== undefined && !EnclosingLoads.of(fiber).some((load) => servedLoads.includes(load)))
    return
  const isAlike =
    server !== undefined &&
    owner?.isFaultless === true &&
    Services.ofContext(server.context) === Services.ofContext(fiber.context)
  for (const recording of recordings) {
    if (isAlike) recording.join(owner, { statements: 0, clockReads: 0 })
    else recording.refuseBatch()
  }
}

/** Begins to follow the answers of all loads that have an {@link Owner}. */
export const follow = (): void => Watched.onAnswers(onAnswer)
