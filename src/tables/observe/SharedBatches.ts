/**
 * Attributes the statements of a `RequestResolver`'s batch to every load (a computation of a cached value) that the
 * batch answers, so that each depends on the rows that were read. It serves the loads under `Outbox.layer`, as
 * `Waits.ts` serves those of `PgCache`. A load's **recording** is the log of its statements.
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
 * The recording of the load whose context this is. A batch inherits it from its first caller. Setting it also keeps the
 * load's own fiber from passing for a batch, which is recognized by having no parent and only its starter's services.
 */
export const LoadRecording = Fibers.reference<Recording | undefined>("effect-ghostdb/Observe/owner", undefined)

/**
 * Runs when `fiber` gets the answer to a request. The fiber that is running then, `answerer`, is usually the batch.
 * `isAnnounced` says that the batch knew of `fiber`: as its first caller, or because its resolver tracks its callers.
 */
const onAnswer: Watched.OnAnswer = (fiber, isAnnounced) => {
  const own = fiber.getRef(LoadRecording)
  if (own === undefined) return
  // `recordings` are those of all loads that `fiber` runs inside, since loads nest.
  const [answerer, recordings] = [Fiber.getCurrent(), Callers.recordingsOf(EnclosingLoads.of(fiber))]
  // If a promise answers, no fiber is running, and nothing shows the batch. If a batch with this load's context is
  // under way, the answer is assumed to come from that one.
  const isOwnBatch = answerer === undefined && Watched.hasBatch((batch) => batch.getRef(LoadRecording) === own)
  const batchRecording = isOwnBatch ? own : answerer?.getRef(LoadRecording)
  if (batchRecording === own) {
    // The flag keeps the recording open for a microtask after the load ends, so that the other loads can still copy it.
    own.hasBegunBatch = true
    // If a fiber of this load that is no batch ends the wait, it has interrupted the request. The batch may then run
    // with the next caller's context, so `onUnseen` notes that this load may have got rows that it has not recorded.
    if (answerer !== undefined && !Callers.isInBatch(answerer)) own.onUnseen()
    return
  }
  // A cache store's own resolver needs no copying, since it passes each entry's tags on to the caller's loads itself.
  // Such a batch knows of `fiber` (`isAnnounced`), and yet runs inside none of the loads that `fiber` runs inside.
  const servedLoads = answerer && EnclosingLoads.of(answerer)
  if (isAnnounced && servedLoads !== undefined && !EnclosingLoads.of(fiber).some((load) => servedLoads.includes(load)))
    return
  const canShare =
    answerer !== undefined &&
    batchRecording?.isComplete === true &&
    Services.ofContext(answerer.context) === Services.ofContext(fiber.context)
  for (const recording of recordings) {
    // `join` copies what was recorded after these counts, so here everything. `refuseBatch` prevents caching.
    if (canShare) recording.join(batchRecording, { statements: 0, clockReads: 0 })
    else recording.refuseBatch()
  }
}

/** Begins to follow the answers of all loads whose context has a recording. */
export const follow = (): void => Watched.onAnswers(onAnswer)
