/**
 * The callers who wait for one key, and its **flights**: the running loads that they share. Whenever a flight ends, all
 * of the key's callers are woken.
 */
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type { CallerResources } from "./CallerResources.ts"
import { timingOf } from "./LoadTiming.ts"
import type { AnyCall } from "./QueryCall.ts"
import { type Flight, isLasting, type Tags } from "./QueryFlight.ts"

/** A key has a state for as long as a caller waits for it, or a flight that has answered its caller early goes on. */
export interface KeyState {
  readonly memoryKey: string
  /** Its flights, the oldest first. */
  running: ReadonlyArray<Flight>
  readonly callers: Set<Waiter>
  /** The tags (rows) of its last result, which a running load probably has too. Undefined if that was not reusable. */
  expectedTags: Tags | undefined
  endCount: number
  isWaking: boolean
}

export interface Waiter {
  readonly call: AnyCall
  readonly key: KeyState
  /** Its services, and its values in `AsyncLocalStorage`, which the load of its own flight borrows. */
  readonly resources: CallerResources
  /** The flight that it has begun, and so **leads**. */
  readonly ownFlight: Flight | undefined
  /** The other flights that it waits for, each with the tags that were unchanged when it joined. */
  readonly joined: ReadonlyMap<Flight, Tags>
  wake(): void
}

const keysOf = ClientContext.slot(() => new Map<string, KeyState>())

export const of = ({ cache: { context, memory }, memoryKey }: AnyCall): KeyState =>
  keysOf(context).getOrInsertComputed(memoryKey, () => {
    const expectedTags = memory.find(memoryKey)?.tags.keys ?? []
    return { memoryKey, running: [], callers: new Set(), expectedTags, endCount: 0, isWaking: false }
  })

/** Whether another caller is waiting for a load of this call's key. */
export const isAwaited = ({ cache, memoryKey }: AnyCall): boolean => keysOf(cache.context).has(memoryKey)

export const forgetIfUnused = ({ call, key }: Waiter): void => {
  const keys = keysOf(call.cache.context)
  const isUsed = key.callers.size > 0 || key.running.some(({ hasAnswered }) => hasAnswered)
  if (!isUsed && keys.get(key.memoryKey) === key) keys.delete(key.memoryKey)
}

export const endFlight = (leader: Waiter, flight: Flight): void => {
  if (flight.hasEnded) return
  flight.hasEnded = true
  const [{ call, key }, { load, outcome }, now] = [leader, flight, RealTime.now()]
  const hasValue = outcome !== undefined && !("failure" in outcome.result)
  // An overdue flight that a later one has passed hangs by itself, and must not hold up the key's further loads.
  const isHung = ({ dueAt, startedAt }: Flight) => hasValue && dueAt <= now && startedAt < flight.startedAt
  key.running = key.running.filter((other) => other !== flight && !isHung(other))
  if (hasValue) key.expectedTags = isLasting(call, outcome) ? outcome.tags : undefined
  if (hasValue && load !== undefined) timingOf(call).onLoaded(now - flight.startedAt)
  if (!hasValue && flight.hasLeaderLeft) flight.outcome = undefined
  forgetIfUnused(leader)
  wakeAll(key, call.since)
}

/**
 * Wakes the callers of a key after the end of a flight, whose leader has the sequence number `since`. The first caller
 * that needs another load leads it, and that load may be interrupted when its leader times out. So the newest caller is
 * woken first, as its timeout is furthest away. But callers who have outlasted a newer leader have longer timeouts, and
 * precede all others.
 */
const wakeAll = (key: KeyState, since: number): void => {
  key.endCount++
  // A woken caller runs at once, and its load may end at once too. This loop takes the place of a deep recursion.
  if (key.isWaking) return
  key.isWaking = true
  const hasOutlasted = ({ call }: Waiter) => Number(call.since < since)
  for (let endCount = 0; endCount !== key.endCount;) {
    endCount = key.endCount
    const callers = [...key.callers].reverse()
    callers.sort((one, other) => hasOutlasted(other) - hasOutlasted(one) || other.call.since - one.call.since)
    for (const caller of callers) caller.wake()
  }
  key.isWaking = false
}
