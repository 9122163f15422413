/** The two ways to run a query's function for one caller alone, whose result is neither stored nor shared. */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import type { MissReason } from "../../cache/stats/Reasons.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { admissionOf } from "./Admission.ts"
import type { Call } from "./QueryCall.ts"
import { Load } from "./QueryLoad.ts"
import * as RunLoad from "./RunLoad.ts"
import * as Values from "./Values.ts"

/** For a call that must not use the cache, as in a transaction. The queries around it still learn what it reads. */
export const loadUncached = <A, E, R>(call: Call<A, E, R>, reason: MissReason): Effect.Effect<A, E, R> => {
  call.countMiss(reason)
  return Effect.map(RunLoad.run(call, RunLoad.make(call)), ({ value }) => {
    call.countNotStored("bypassed")
    return value
  })
}

/**
 * For a call that `Admission.ts` finds not worth caching. It runs the bare function, and applies its schema. The
 * queries inside it hit as if the caller had called them directly.
 */
export const skip = <A, E, R>(call: Call<A, E, R>, reason: MissReason): Effect.Effect<A, E, R> => {
  const [{ clock, effect, fiber, query, memoryKey }, admission] = [call, admissionOf(call)]
  // In a read group, inner queries share one query for new changes, as they would if this call were cached.
  const grouped = admission.hasInner && !ReadGroups.has(fiber) ? ReadGroups.run(effect) : effect
  let [startedAt, end] = [0, constVoid]
  // The admission hears of the run only once the finalizer is in place, so that an interruption also reports its end.
  const begun = Effect.suspend(() => {
    call.countMiss(reason)
    startedAt = Fibers.now(clock)
    end = admission.beginSkipped(memoryKey)
    return grouped
  })
  const ended = Effect.onExit(begun, (exit) => {
    end()
    call.countLoad(exit, Fibers.now(clock) - startedAt)
    return Effect.void
  })
  return Effect.flatMap(ended, (loaded) => {
    // Applying the schema takes a `Load`. This one has no log of changes, so nothing is prepared for storing.
    const load = new Load(/* log */ undefined, query, /* reliesOnConfirmation */ false, /* rerun */ undefined)
    return Effect.flatMapEager(Values.ofLoaded(call, load, loaded), ({ value }) =>
      call.answerUnstored(value, "bypassed", admission.onSkipped(call))
    )
  })
}
