/**
 * Keeps the order of removals when one of them has failed. Say a fiber removes a user, which fails, and then a page
 * that is made from the user. A reader may rebuild the page from the old user before the retry succeeds. So the page's
 * removal is **repeated** after that retry.
 *
 * Calls get rising numbers when they are queued. A client's **queue** has a **backlog** of retries and repeats for each
 * group of callers with the same Effect services, which is a single group unless a user's service wraps the client.
 */
import type * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import { type Removal, repeatOf } from "./Removals.ts"
import type { RetryBacklog } from "./RetryBacklog.ts"
import * as RetryQueue from "./RetryQueue.ts"

export type Caller = Fiber.Fiber<unknown, unknown>

/** Where a fiber's last queued removal waits. */
export interface Position {
  readonly queue: RetryQueue.RetryQueue
  readonly backlog: RetryBacklog
  readonly number: number
}

let lastNumber = 0

const positions = new WeakMap<Caller, Position>()

export const positionOf = (caller: Caller): Position | undefined => {
  const position = positions.get(caller)
  return position?.backlog.isPending(position.number) === true ? position : undefined
}

/** Numbers a call whose failed keys go into this backlog, and makes that its caller's position. */
export const numberFailure = (caller: Caller, queue: RetryQueue.RetryQueue, backlog: RetryBacklog): number => {
  positions.set(caller, { queue, backlog, number: ++lastNumber })
  return lastNumber
}

/**
 * Queues a removal to be sent once more, when the failed removals up to `position` are confirmed. It joins their
 * backlog if it can, and otherwise goes to the caller's own, which waits for theirs. A write that begins after
 * `sentAt`, a reading of `PendingRemovals.count`, takes its key out of the removal.
 */
export const repeatAfter = (
  position: Position,
  call: { readonly caller: Caller; readonly callerGroup: string },
  removal: Removal,
  sentAt: number
): Effect.Effect<void> => {
  const { backend, keys } = removal
  const { callerGroup } = position.backlog
  // That backlog's fiber must still run and, for a wrapper, have the same services as this caller.
  const isRunning = position.queue.find(callerGroup) === position.backlog
  const canJoin = isRunning && (backend.wrapper === undefined || callerGroup === call.callerGroup)
  const queue = canJoin ? position.queue : RetryQueue.of(backend.context)
  return queue.offer(canJoin ? callerGroup : call.callerGroup, keys, (backlog) => {
    const number = ++lastNumber
    if (!canJoin && backlog !== position.backlog) backlog.waitFor(position.backlog, position.number)
    // The caller's position moves only while failed keys are waiting. If a queued repeat alone could cause further
    // repeats, a fiber that keeps writing would never stop causing them.
    if (backlog.size > 0) positions.set(call.caller, { queue, backlog, number })
    return backlog.repeats.add(repeatOf(removal), number, sentAt) ? [] : keys
  })
}
