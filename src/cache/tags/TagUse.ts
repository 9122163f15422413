/**
 * Expires tags, and tells whether entries had them. No server lists entries, but a valid one needs its tags' versions,
 * and has them renewed if they promise too short a life. So a version that promises none shows that no entry has used it.
 */
import * as Effect from "effect/Effect"
import type { Backend, CommandError } from "../../backend/Backend.js"
import * as Fill from "../flight/Fill.js"
import type * as TagState from "./TagState.js"
import * as TagVersions from "./TagVersions.js"

/** `used` does not prove that an entry was still there, since a version outlives its entries. */
export type Use = "used" | "unused" | "unknown"

const promisesNothing = (state: TagState.TagState): boolean => state._tag === "Version" && state.until <= state.at

/** Gives the use of each version before its expiry. A tag is expired even if it seems unused, since a load may be running. */
export const expire = (
  backend: Backend,
  keys: ReadonlyArray<string>
): Effect.Effect<ReadonlyMap<string, Use>, CommandError> =>
  Effect.flatMap(TagVersions.expireWithoutPromise(backend, keys), (before) => {
    const targets = [...before].flatMap(([key, state]) => (promisesNothing(state) ? { key } : []))
    // A server without fences gets no renewals, so its versions tell nothing.
    return Fill.run(backend, targets, { kind: "load", isExact: false }, (fill) => {
      const useOf = (key: string, state: TagState.TagState): Use => {
        if (promisesNothing(state)) return fill.isFenced(key) ? "unused" : "unknown"
        return state._tag === "Version" ? "used" : state._tag === "Missing" ? "unused" : "unknown"
      }
      return Effect.sync(() => new Map(Array.from(before, ([key, state]) => [key, useOf(key, state)])))
    })
  })
