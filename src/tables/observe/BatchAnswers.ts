/**
 * Judges the answer that a **batch**, one run of a `RequestResolver`, gives to a load (a computation of a cached
 * value). Say loads A and B each request a user, and one batch fetches both. It runs with A's context, so only A
 * records its statement. B's value may be cached only if B can copy all that the batch has read.
 *
 * If B can, the answer is **seen**. After an **unseen** one, the value is cached only if the user names its rows by the
 * option `reads`. After a **foreign** one it never is, since the batch may have run as another caller. A load's
 * `reader` records which services and async-local values it reads.
 *
 * The **answerer** is the fiber that ends the request of the load `own`. Its **host** is the load whose context it has.
 * The batch's **starter** is the load whose request has started its fiber, and gives it its async context (`within`).
 * Both are A, unless B's request fills the batch: Effect then starts it anew from B, but with A's context.
 */
import type * as Fiber from "effect/Fiber"
import * as Callers from "./Callers.ts"
import { type FiberState, fiberStates } from "./Waits.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

export const judge = (
  { blockedAt, waits: own }: FiberState,
  fiber: AnyFiber,
  answerer: AnyFiber
): "seen" | "unseen" | "foreign" => {
  const { batch, waits: host } = fiberStates.get(answerer) ?? {}
  if (batch === undefined || host === undefined) {
    // Outside a batch, it is taken to have interrupted the request. Only the load's own fiber has known services.
    const isInterrupted = !Callers.isInBatch(answerer)
    // The batch of that request goes on, so other loads must not trust it to have this load's services.
    own.hasLeftBatch ||= isInterrupted
    return isInterrupted && host === own ? "unseen" : "foreign"
  }
  // If a part of the batch runs in this load's context (`sees`), its recording must stay open for the others to copy.
  own.recording.hasBegunBatch ||= own.reader?.sees(answerer.context) === true
  if (host === own && batch.starter === own) return "seen"
  const ofBatch = { context: answerer.context, within: batch.within, readers: [host.reader, batch.starter.reader] }
  // `reader.join` checks that the services which the batch has read are equal for this load, and counts them as read.
  const hasSameInputs = own.reader?.join(ofBatch, fiber.context) === true
  if (!hasSameInputs) return "foreign"
  if (host === own) return "seen"
  // `recording.join` copies the host's statements. The host must still be recording, with nothing unseen or refused,
  // and the answerer must have its context. And a batch that was at work before the request may hand on older data.
  const isRecorded = host.recording.isComplete && host.reader?.sees(answerer.context) === true
  const beganBeforeRequest = (batch.beganAt ?? Infinity) < blockedAt
  if (!isRecorded || beganBeforeRequest) return "unseen"
  own.recording.join(host.recording, batch)
  return "seen"
}
