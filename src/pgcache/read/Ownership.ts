/**
 * What becomes of a **flight**, a shared load, when its callers leave. It runs with the services of its first caller,
 * its **leader**, which may close when that leaves. **So it goes on only while it has an owner: a waiting caller who
 * holds each service that the load has read.** Otherwise it could fail on a closed service, or return a fallback.
 *
 * Suppose that A leads, B joins, and A times out. If B has the same pool as A, the load goes on for B. If it then reads
 * a service that only A had, it is interrupted, and B begins another. It is also interrupted when B leaves too.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as EventLoop from "../../core/runtime/EventLoop.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import { endFlight, forgetIfUnused, type Waiter } from "./KeyState.ts"
import type { Flight } from "./QueryFlight.ts"

const departedLeaders = new WeakMap<Flight, Waiter>()

/** Whether a context has the same value for each service that the flight's load has read so far. */
const hasServicesOf = ({ load }: Flight, { context }: Waiter["call"]) => load?.spy?.differenceTo(context) === undefined

/** Whether the flight of this leader has an owner. Otherwise its result is not used. */
export const hasOwner = (leader: Waiter): boolean => {
  const flight = leader.ownFlight
  if (flight === undefined) return true
  if (flight.hasEnded) return !flight.isAbandoned
  // A leader that has got its value early may go on to change a service, which the entry's key would then misstate.
  if (flight.hasAnswered) return hasServicesOf(flight, leader.call)
  // A call from inside another flight has borrowed its own services, so it counts only if that flight has an owner.
  if (!flight.hasLeaderLeft) return leader.call.hasOwner()
  // Two flights whose leaders have left may have joined each other, which gives neither an owner.
  if (flight.fiber === undefined || flight.isSeekingOwner) return false
  flight.isSeekingOwner = true
  const owns = ({ call, joined, resources }: Waiter) =>
    joined.has(flight) &&
    leader.resources.storesAreHeldBy(resources, flight.load?.spy?.storages ?? []) &&
    hasServicesOf(flight, call) &&
    call.hasOwner()
  const isOwned = leader.key.callers.values().some(owns)
  flight.isSeekingOwner = false
  return isOwned
}

const abandonUnlessOwned = (flight: Flight): void => {
  const leader = departedLeaders.get(flight)
  if (leader === undefined || flight.hasEnded || flight.hasOwner()) return
  flight.isAbandoned = true
  // A load that cannot be interrupted runs on, but nobody waits for it, and its result is not used.
  flight.fiber?.interruptUnsafe(leader.call.fiber.id)
  endFlight(leader, flight)
}

/** Ends the flights that have run only for this caller. It awaits the end of its own, before its services close. */
export const leave = (caller: Waiter): Effect.Effect<void> => {
  const { call, joined, key, ownFlight: own } = caller
  if (!key.callers.delete(caller)) return Effect.void
  forgetIfUnused(caller)
  for (const flight of joined.keys()) abandonUnlessOwned(flight)
  if (own === undefined || own.hasEnded) return Effect.void
  // A load around the call may catch the call's timeout and cache a fallback, so it inherits what was read so far.
  if (own.load !== undefined) for (const load of call.outer) load.inherit(own.load)
  own.hasLeaderLeft = true
  departedLeaders.set(own, caller)
  own.onNewService = shortLived(() => EventLoop.inMicrotask(() => abandonUnlessOwned(own)))
  abandonUnlessOwned(own)
  return own.isAbandoned && own.fiber !== undefined ? Effect.asVoid(Fiber.await(own.fiber)) : Effect.void
}
