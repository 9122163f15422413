/**
 * Runs a call's function as a **load**, and copies its result, so that no caller can change another's. However it ends,
 * the **outer** loads, those of the queries that have made this call, inherit its expiry and its **tags**, which name
 * the rows that it has read. A load whose result may be stored has a **flight**, for which other callers may wait.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as DriverTransactions from "../../cache/context/DriverTransactions.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type { Derived } from "../../tables/derive/Derive.ts"
import * as Refusal from "../../tables/Refusal.ts"
import { tagsOfJoins } from "../memory/Memory.ts"
import { admissionOf } from "./Admission.ts"
import { limits } from "./LoadTiming.ts"
import * as ObservedLoad from "./ObservedLoad.ts"
import type { AnyCall, Call } from "./QueryCall.ts"
import { type Flight, outcomeOf } from "./QueryFlight.ts"
import { Load } from "./QueryLoad.ts"
import * as Values from "./Values.ts"

export const make = (call: AnyCall, flight?: Flight): Load => {
  const { cache, reliesOnConfirmation, skipsConfirmation, outer, query, since } = call
  const load = new Load(cache.log, query, reliesOnConfirmation, outer[0]?.rerun)
  // A confirmation is a query for new changes. A sure miss may skip it and rely on an earlier one, but a hit inside its
  // load needs one from after `since`. `rerun` is set inside an audit, which loads a cached value again to check it.
  if (skipsConfirmation) load.unconfirmedSince = since
  // An owner is a waiting caller who still holds the services that the load reads. Without one, they may have closed.
  load.hasOwner = flight?.hasOwner ?? (() => call.hasOwner())
  return load
}

export const run = <A, E, R>(call: Call<A, E, R>, load: Load, flight?: Flight) => {
  const { cache, clock, outer } = call
  const startedAt = Fibers.now(clock)
  // If the load turns out to have run inside one of these transactions, its result is only for its own caller.
  const openTransactions = DriverTransactions.atLoadStart()
  let early: Values.Prepared<A> | undefined
  /**
   * Waits for the tags, which are derived by `EXPLAIN`. That may queue for a connection, so after a short delay the
   * caller gets its value `early`. An outer load, or an audit, needs the tags, and so has to wait.
   */
  const whilePlanning = (loaded: A, derivation: Effect.Effect<Derived>): Effect.Effect<Derived, never, R> => {
    if (outer.length > 0 || cache.auditor !== undefined) return derivation
    return Effect.flatMap(Fibers.forkNow(derivation), (fiber) => {
      const answerEarly = () =>
        Effect.flatMap(Values.ofLoaded(call, load, loaded), (prepared) => {
          early = prepared
          flight?.answer?.(prepared.value)
          return Fiber.join(fiber)
        })
      return (
        fiber.pollUnsafe() ??
        Effect.flatMap(
          RealTime.joinWithin(fiber, limits.longestDelay),
          Option.match({ onNone: answerEarly, onSome: Effect.succeed })
        )
      )
    })
  }
  const own = ObservedLoad.run(call, load, flight && { flight, whilePlanning })
  const ended = Effect.onExit(cache.auditor?.aroundLoad(call, load, own) ?? own, (exit) => {
    if (openTransactions !== undefined && mayBeInside(openTransactions, load, Exit.isFailure(exit))) load.keepPrivate()
    for (const other of outer) other.inherit(load)
    for (const other of outer) other.expireAt(load.nextTime)
    // It has had an input whose changes nobody reports, and must not be shared. The outer loads are then refused too.
    const isRefused = load.isUnguarded && load.isPrivate
    if (isRefused) for (const other of outer) other.refuse(Refusal.make("inner"))
    load.millis = Fibers.now(clock) - startedAt
    call.countLoad(exit, load.millis)
    if (Exit.isSuccess(exit) || Cause.hasInterrupts(exit.cause) || flight === undefined) return Effect.void
    // A failure is never stored, but waiting callers may share it. The admission counts it, to judge if caching pays.
    admissionOf(call).onLoaded(call, load)
    if (!load.isPrivate && load.hasOwner()) flight.outcome = outcomeOf(call, load, { failure: exit.cause })
    return Effect.void
  })
  return Effect.flatMap(ended, (loaded): Effect.Effect<Values.Prepared<A>, never, R> => {
    if (early !== undefined) return Effect.succeed(withTimesOf(load, early))
    return Effect.mapEager(Values.ofLoaded(call, load, loaded), (prepared) => {
      for (const other of outer) if (prepared.content.text !== undefined) other.inheritExpiry(prepared.content)
      return (load.nextTime ?? load.lastTime) === undefined ? prepared : withTimesOf(load, prepared)
    })
  })
}

/** Adds what expires outer loads: whether it changes with time, and its rows' timestamps next to the load's start. */
const withTimesOf = <A>({ isTimed, lastTime, nextTime }: Load, prepared: Values.Prepared<A>): Values.Prepared<A> => ({
  ...prepared,
  content: { ...prepared.content, isTimed, nextTime, lastTime }
})

/** Whether a load may have read uncommitted rows of a transaction around it, without its statements showing that. */
const mayBeInside = (around: DriverTransactions.Around, load: Load, hasFailed: boolean): boolean => {
  // A load that has failed, or whose statements were not turned into tags, gives none, so that any write counts.
  const tags = () => (hasFailed || load.lacksOwnTags ? [] : [...load.tags, ...tagsOfJoins(load.joins)])
  // A transaction may have served it if it has run a statement of any load since this one began.
  return DriverTransactions.mayHaveServed(around) || DriverTransactions.uncommitted(around, tags).length > 0
}
