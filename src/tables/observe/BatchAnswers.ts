/**
 * Judges the answer that a **batch**, one run of a `RequestResolver`, gives to a load (a computation of a cached
 * value). Say loads A and B each request a user, and one batch fetches both. It runs with A's context, so only A
 * records its statement. B's value may be cached only if B can copy all that the batch has read.
 *
 * If B can, the answer is **seen**. After an **unseen** one, the value is cached only if the user names its rows by the
 * option `reads`. After a **foreign** one it never is, since the batch may have run as another caller. A load's
 * `reader` records which services and async-local values it reads.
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
  // `host` is the load in whose context the answerer runs.
  const { batch, waits: host } = fiberStates.get(answerer) ?? {}
  if (batch === undefined || host === undefined) {
    // A fiber outside any batch is taken to have ended the request by interrupting it.
    const isInterrupted = !Callers.isInBatch(answerer)
    // The batch of that request goes on, so other loads must not trust it to have this load's services.
    own.hasLeftBatch ||= isInterrupted
    return isInterrupted && host === own ? "unseen" : "foreign"
  }
  // A resolver may run a part of a batch with this load's services. Its recording must then stay open for the others.
  own.recording.hasBegunBatch ||= own.reader?.sees(answerer.context) === true
  if (host === own && batch.starter === own) return "seen"
  const ofBatch = { context: answerer.context, within: batch.within, readers: [host.reader, batch.starter.reader] }
  const hasSameInputs = own.reader?.join(ofBatch, fiber.context) === true
  if (!hasSameInputs) return "foreign"
  if (host === own) return "seen"
  const isRecorded = host.recording.isComplete && host.reader?.sees(answerer.context) === true
  // A resolver may also hand on the answer to an earlier request.
  const beganBeforeRequest = (batch.beganAt ?? Infinity) < blockedAt
  if (!isRecorded || beganBeforeRequest) return "unseen"
  own.recording.join(host.recording, batch)
  return "seen"
}
