/**
 * Expires tags, and tells whether entries had them, so that the command line can report a tag that nothing has used.
 *
 * No server lists entries, so the answer comes from each tag's **version**, the small entry that an expiry replaces.
 * Its `until` is the time up to which it promises to stay, and a client renews it if an entry needs it for longer. The
 * versions written here promise no time at all, so the first entry that uses such a version renews it. A version that
 * is still unrenewed has had no entry.
 */
import * as Effect from "effect/Effect"
import type { Backend, CommandError } from "../../core/backend/Backend.ts"
import * as Fill from "../flight/Fill.ts"
import * as GenerationWrites from "./GenerationWrites.ts"
import type * as TagState from "./TagState.ts"
import * as TagVersions from "./TagVersions.ts"

/** Whether entries had a tag. `used` does not prove that one was still there, since a version outlives its entries. */
export type Use = "used" | "unused" | "unknown"

/** Whether {@link expire} has written this version, and no entry has renewed it. `at` is the time of the expiry. */
export const isUnrenewed = (state: TagState.TagState): boolean => state._tag === "Version" && state.until <= state.at

/**
 * A tag is expired even if it seems unused, since a load may be running. For a tenant's tag, the entries that were
 * loaded without a tenant go first, since the tenant's entries may be built from them.
 */
export const expire = (
  backend: Backend,
  keys: ReadonlyArray<string>
): Effect.Effect<ReadonlyMap<string, Use>, CommandError> =>
  Effect.flatMap(
    Effect.andThen(GenerationWrites.invalidateOutside(backend, keys), TagVersions.expireWithoutPromise(backend, keys)),
    (replaced) => {
      const unrenewed = [...replaced].flatMap(([key, state]) => (isUnrenewed(state) ? { key } : []))
      // Versions are renewed only on servers that have fences (tokens for conditional writes). Elsewhere, an unrenewed
      // version proves nothing. This fill stores nothing, and only finds out which keys get a fence.
      return Fill.run(backend, unrenewed, { kind: "load", isExact: false }, (fill) => {
        const useOf = (key: string, state: TagState.TagState): Use => {
          if (isUnrenewed(state)) return fill.isFenced(key) ? "unused" : "unknown"
          return state._tag === "Version" ? "used" : state._tag === "Missing" ? "unused" : "unknown"
        }
        return Effect.sync(() => new Map(Array.from(replaced, ([key, state]) => [key, useOf(key, state)])))
      })
    }
  )
