/**
 * Attributes the statements of a `RequestResolver`'s batch to every load (a computation of a cached value) that the
 * batch answers, so that each depends on the rows that were read. It serves the loads under `Outbox.layer`, as
 * `BatchAnswers.ts` serves those of `PgCache`. A load's **recording** is the log of its statements.
 *
 * Say loads A and B each request a user, and one batch fetches both. Effect runs it with A's context, so only A records
 * its statement. When B gets its answer, it copies A's statements. B's result is not cached if A's recording is
 * incomplete, or if the two have different services, since nothing shows which of those the batch has read. Nothing is
 * copied for A itself, or from the resolver of a cache store.
 */
import * as Fiber from "effect/Fiber"
import * as Watched from "../../cache/context/Watched.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as Services from "../../core/runtime/CallerIdentity.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Callers from "./Callers.ts"
import type { Recording } from "./Recording.ts"

/**
 * The recording of the load whose context this is. A batch inherits it from its first caller. Setting it has a second
 * use: `Watched.ts` takes a fiber for a batch if it has no parent and no services beyond its starter's, and a load's
 * first fiber has no parent either.
 */
export const LoadRecording = Fibers.reference<Recording | undefined>("effect-ghostdb/Observe/owner", undefined)

/** The position in a recording after which `join` copies. */
const fromStart = { statements: 0, clockReads: 0 }

/**
 * The recording in whose context an answer was made. If a promise answers, no fiber is running, and nothing shows the
 * batch. If a batch with the requester's `own` context is under way, the answer is assumed to come from that one.
 */
const recordingOfAnswer = (answerer: Watched.AnyFiber | undefined, own: Recording): Recording | undefined => {
  if (answerer !== undefined) return answerer.getRef(LoadRecording)
  return Watched.hasBatch((batch) => batch.getRef(LoadRecording) === own) ? own : undefined
}

/**
 * Whether the answer is from a cache store's own resolver, which passes each entry's tags on to its callers' loads.
 * Such a batch knows of the requester, and yet runs inside none of the requester's loads.
 */
const isOfStore = (answerer: Watched.AnyFiber, requester: Watched.AnyFiber, knowsRequester: boolean): boolean => {
  const servedLoads = EnclosingLoads.of(answerer)
  return knowsRequester && !EnclosingLoads.of(requester).some((load) => servedLoads.includes(load))
}

/**
 * Runs when a fiber gets the answer to a request. The fiber that is running then, `answerer`, is usually the batch. A
 * batch `knowsRequester` if that is its first caller, or if its resolver tracks its callers.
 */
const onAnswer: Watched.OnAnswer = (requester, knowsRequester) => {
  const own = requester.getRef(LoadRecording)
  if (own === undefined) return
  const answerer = Fiber.getCurrent()
  const ofAnswer = recordingOfAnswer(answerer, own)
  if (ofAnswer === own) {
    // The flag keeps the recording open for a microtask after the load ends, so that the other loads can still copy it.
    own.hasBegunBatch = true
    // After an interruption, the batch may run with the next caller's context, and so outside this recording. That then
    // counts as incomplete, so that no other load copies it.
    const wasInterrupted = answerer !== undefined && !Callers.isInBatch(answerer)
    if (wasInterrupted) own.onUnseen()
    return
  }
  if (answerer !== undefined && isOfStore(answerer, requester, knowsRequester)) return
  const canCopy =
    answerer !== undefined &&
    ofAnswer?.isComplete === true &&
    Services.ofContext(answerer.context) === Services.ofContext(requester.context)
  // Loads nest, and each one that the requester runs inside depends on the answer.
  for (const recording of Callers.recordingsOf(EnclosingLoads.of(requester))) {
    if (canCopy) recording.join(ofAnswer, fromStart)
    else recording.refuseBatch()
  }
}

/** Begins to follow the answers of all loads whose context has a recording. */
export const follow = (): void => Watched.onAnswers(onAnswer)
