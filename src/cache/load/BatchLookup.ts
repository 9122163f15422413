/**
 * Looks up the keys of one call together. Such a lookup is as slow as its slowest node, so another caller's load may
 * overtake it and store one of the keys. Acting on the earlier answer would then start a needless load.
 */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type { KeyResult } from "../../backend/Backend.js"
import * as Batch from "../../backend/Batch.js"
import * as Entries from "../entry/Entries.js"
import type { Found } from "../entry/EntryFormat.js"
import * as Freshness from "../entry/Freshness.js"
import type { Flight } from "../flight/SingleFlight.js"
import type { Lookup } from "./Lookup.js"

type Result = KeyResult<Found | Entries.Missed>

/** Gives the result for each flight's key, in their order. No key is read more than twice. */
export const run = <A, E, R>(
  lookup: Lookup<A, E, R>,
  flights: ReadonlyArray<Flight>
): Effect.Effect<ReadonlyArray<Result>> =>
  Effect.flatMap(find(lookup, flights), (results) =>
    flights.some(({ isOvertaken }) => isOvertaken)
      ? catchUp(lookup, new Map(Batch.zip(flights, results)))
      : Effect.succeed(results)
  )

const find = <A, E, R>({ backend, entries, settings }: Lookup<A, E, R>, flights: ReadonlyArray<Flight>) => {
  const keys = flights.map(({ key }) => key)
  return Entries.findMany(backend, entries, keys, settings.fixedTags)
}

/**
 * Reads the overtaken keys again, and then those that were overtaken meanwhile. From the second round on, a value that
 * can be served is only marked as replaced, since its caller would otherwise wait for a whole series of reloads.
 */
const catchUp = Effect.fnUntraced(function* <A, E, R>(lookup: Lookup<A, E, R>, results: Map<Flight, Result>) {
  const readOnce = new Map(results)
  for (let round = 1; ; round++) {
    const again: Array<Flight> = []
    for (const [flight, result] of readOnce) {
      if (!flight.isOvertaken || Either.isLeft(result)) continue
      readOnce.delete(flight)
      const found = result.right
      if (round > 1 && found._tag === "Found" && isServedAtOnce(lookup, found)) {
        results.set(flight, Either.right({ ...found, isReplaced: true }))
      } else again.push(flight)
    }
    if (again.length === 0) return [...results.values()]
    for (const [flight, result] of Batch.zip(again, yield* find(lookup, again))) results.set(flight, result)
  }
})

/** Whether the caller gets this value without waiting. One inside a load may have to wait for a stale value's reload. */
const isServedAtOnce = <A, E, R>({ clock, loads, settings }: Lookup<A, E, R>, found: Found): boolean => {
  const { _tag } = Freshness.of(found, clock.unsafeCurrentTimeMillis(), settings)
  return _tag === "Fresh" || (_tag === "Stale" && loads.length === 0)
}
