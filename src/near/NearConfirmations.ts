/**
 * Makes a near cache consistent. Servers report writes through a **channel**. Memory answers a read only after they
 * have confirmed that they have reported every write from before that read. Writers do nothing for it, and no clocks
 * are compared.
 *
 * A **round** asks all servers for that confirmation. Reads and rounds take sequence numbers from one counter, and a
 * round serves the reads with lower numbers:
 *
 *     reads 1 and 2 begin, and round 3 is sent      asked = 3, confirmed = 0
 *     read 4 begins, and waits for another round
 *     round 3 comes back: 1 and 2 are answered      asked = 3, confirmed = 3
 *     round 5 is sent, for read 4                   asked = 5, confirmed = 3
 *
 * The reads in one `NearCache.together` are a **read group**. They share one number, and so one round, until their
 * fiber waits for anything outside `ReadGroups.reading`, since it may have learned of a write meanwhile.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { Confirm, Timed } from "../core/backend/Channel.ts"
import * as CircuitBreaker from "../core/backend/CircuitBreaker.ts"
import type { ClientContext } from "../core/backend/ClientContext.ts"
import * as ReadGroups from "../core/backend/ReadGroups.ts"
import { warnOnce } from "../core/backend/WarningLog.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import { Rounds } from "./Rounds.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/** A read without a `readTimeout` waits this many milliseconds for a silent channel, as a store does by default. */
const defaultTimeout = 500

/**
 * The channel is **silent** once a confirmation has taken longer than a read's timeout. Reads then go to the servers,
 * and a **probe** asks for confirmations in the background. A refused probe is sent again after so many milliseconds.
 */
const probePause = 100

/** A circuit breaker watches servers by name. Here it watches all of them as one. */
const channel = "channel"

/** Ends a warning that memory does not answer. */
export const remedy = "To serve from memory all the same, and accept old values, set consistent: false"

const cannotConfirm = "GhostDB: a consistent near cache reads from the servers, since they cannot confirm its entries"
const tooSlow = "GhostDB: a consistent near cache reads from the servers until they confirm its entries in time again"

export interface Confirmations {
  /** Whether the caller's read group has a confirmation, so that memory may answer at once. False outside a group. */
  readonly covers: (caller: AnyFiber | undefined) => boolean
  /** Waits until memory is confirmed for the caller, and gives false if it will not be. */
  readonly confirm: (caller: AnyFiber, readTimeout: number | undefined) => Effect.Effect<boolean>
  /**
   * Runs a read that waits for no confirmation, because it has one or needs a server anyway. If the caller's group has
   * none, one is sent beside the read, and serves the rest of the group.
   */
  readonly beside: <A, E>(
    caller: AnyFiber,
    readTimeout: number | undefined,
    read: Effect.Effect<A, E>
  ) => Effect.Effect<A, E>
  /**
   * Asks for a confirmation without waiting, so that the caller can read from the servers meanwhile. It gives a
   * function that waits for it, or undefined while the channel is silent.
   */
  readonly ahead: (caller: AnyFiber, readTimeout: number | undefined) => (() => Effect.Effect<boolean>) | undefined
  /** How many confirmations have come. */
  readonly count: () => number
  /** Takes each message of the channel, after the near cache has dropped what the message names. */
  readonly receive: (message: Timed) => void
  readonly end: () => void
}

/** A read, or a probe of a silent channel, that waits for a confirmation with a higher sequence number than `since`. */
interface Waiter {
  readonly since: number
  readonly resume: () => void
  /** False for a probe, and for a read whose timeout has ended. */
  isReading: boolean
}

const timeoutOf = (readTimeout = Infinity) => (Number.isFinite(readTimeout) ? readTimeout : defaultTimeout)

export const make = Effect.fnUntraced(function* (
  context: ClientContext,
  askServers: Confirm
): Effect.fn.Return<Confirmations, never, Scope.Scope> {
  /** The number of the last round that is on its way or confirmed, and of the last that is confirmed. */
  let [asked, confirmed] = [0, 0]
  let count = 0
  /** A confirmation would be lost before the channel's first message, and after its end. */
  let isListening = false
  /** Why the channel has refused to confirm, if that will last. */
  let refusalReason: string | undefined
  let waiting: Array<Waiter> = []

  /** Ends the waits that began before a sequence number. */
  const release = (sequenceNumber: number) => {
    const all = waiting
    waiting = all.filter(({ since }) => since > sequenceNumber)
    for (const { resume, since } of all) {
      if (since >= sequenceNumber) continue
      resume()
      // Groups detect a wait by the microtask that has passed, but none passes in this loop. If reader A now waits for
      // reader B, and B wakes it at once, A would keep its number. This call makes that count as a wait.
      ReadGroups.endTurn()
    }
  }
  /** Ends those waits without a confirmation, since their round is refused or lost. The next read asks anew. */
  const giveUp = (sequenceNumber: number) => {
    asked = confirmed
    release(sequenceNumber)
    rounds.failed()
  }
  const send = (sequenceNumber: number) => {
    asked = sequenceNumber
    if (!isListening) return giveUp(sequenceNumber)
    askServers(sequenceNumber, (reason) => {
      refusalReason = reason
      giveUp(sequenceNumber)
    })
  }
  const clock = yield* Clock.Clock
  const rounds = new Rounds({
    send,
    isAwaited: () => waiting.some(({ isReading, since }) => isReading && since < asked),
    now: () => Fibers.now(clock),
    usesEventLoop: context.isInProcess !== true
  })
  const requestRoundAfter = (since: number, readTimeout: number | undefined) => {
    if (since >= asked) rounds.request(timeoutOf(readTimeout))
  }
  /**
   * Waits until a round after the sequence number `since` is confirmed or given up. A read passes a circuit `breaker`,
   * which also ends the wait at the read's timeout, and then marks the channel as silent. A probe passes none.
   */
  const wait = (since: number, readTimeout?: number, breaker?: CircuitBreaker.Breaker<typeof channel>) =>
    Effect.callback<void>((resume) => {
      if (since < confirmed) return resume(Effect.void)
      const watched = breaker?.watch(channel, () => {
        waiter.isReading = false
        rounds.failed()
        resume(Effect.void)
      })
      const waiter: Waiter = {
        since,
        resume: () => {
          watched?.end()
          resume(Effect.void)
        },
        isReading: breaker !== undefined
      }
      waiting.push(waiter)
      requestRoundAfter(since, readTimeout)
    })
  /** Tests a silent channel. Only a confirmation ends it, so that a flapping channel does not count as recovered. */
  const probe = Effect.gen(function* () {
    const since = ReadGroups.tick()
    yield* wait(since)
    while (confirmed < since) yield* Effect.andThen(Effect.sleep(probePause), wait(since))
  })
  // Each timeout has its own breaker. A breaker would extend a wait while the channel shows `progress`, but other
  // reads' confirmations are not reported as such, since each of them may be late too.
  const breakerOf = yield* CircuitBreaker.breakers(
    { progress: (_: typeof channel) => undefined, probe: () => probe },
    (breaker) => breaker
  )
  const breakerFor = (readTimeout: number | undefined) => breakerOf(timeoutOf(readTimeout))

  /** Waits for a confirmation that was sent after the sequence number `since`, and says whether it has come. */
  const awaitConfirmation = (since: number, readTimeout: number | undefined): Effect.Effect<boolean> => {
    if (since < confirmed) return Effect.succeed(true)
    const breaker = breakerFor(readTimeout)
    if (breaker.isSilent(channel)) return Effect.as(warnOnce(context, tooSlow), false)
    return Effect.flatMap(wait(since, readTimeout, breaker), () => {
      if (since < confirmed) return Effect.succeed(true)
      if (breaker.isSilent(channel)) return Effect.as(warnOnce(context, tooSlow), false)
      if (refusalReason === undefined) return Effect.succeed(false)
      return Effect.as(warnOnce(context, `${cannotConfirm}: ${refusalReason}. ${remedy}`), false)
    })
  }

  /**
   * Sends the round that a caller is about to wait for at once, if the caller has just written. A request that writes
   * is among the slowest already, so it waits for no other caller.
   */
  const hurryWriter = (caller: AnyFiber, since: number, readTimeout: number | undefined) => {
    // `takeUrgency` says whether the caller's read group has written since it was last asked.
    if (since >= asked && ReadGroups.takeUrgency(caller) && !breakerFor(readTimeout).isSilent(channel)) rounds.hurry()
  }

  return {
    covers: (caller) => ((caller && ReadGroups.sinceOf(caller)) ?? Infinity) < confirmed,
    confirm: (caller, readTimeout) => {
      const ofGroup = ReadGroups.sinceOf(caller)
      if (ofGroup === undefined) return awaitConfirmation(ReadGroups.tick(), readTimeout)
      hurryWriter(caller, ofGroup, readTimeout)
      return ReadGroups.reading(caller, awaitConfirmation(ofGroup, readTimeout))
    },
    beside: (caller, readTimeout, read) => {
      const ofGroup = ReadGroups.sinceOf(caller)
      if (ofGroup === undefined) return read
      if (ofGroup >= confirmed && !breakerFor(readTimeout).isSilent(channel)) requestRoundAfter(ofGroup, readTimeout)
      return ReadGroups.reading(caller, read)
    },
    ahead: (caller, readTimeout) => {
      if (breakerFor(readTimeout).isSilent(channel)) return undefined
      const since = ReadGroups.sinceOf(caller) ?? ReadGroups.tick()
      hurryWriter(caller, since, readTimeout)
      requestRoundAfter(since, readTimeout)
      return () => awaitConfirmation(since, readTimeout)
    },
    count: () => count,
    receive: ({ _tag, confirms }) => {
      isListening = true
      // The channel has dropped all keys. Confirmations on their way may be lost, and memory is empty anyway.
      if (_tag === "All") giveUp(Infinity)
      // A message with `confirms` answers the round of that sequence number.
      if (confirms === undefined || confirms <= confirmed) return
      count++
      confirmed = confirms
      refusalReason = undefined
      release(confirms)
      rounds.confirmed(confirms)
    },
    end: () => {
      isListening = false
      giveUp(Infinity)
    }
  }
})
