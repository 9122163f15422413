/** The floor: decoded rows in a `Map`. A write deletes only its own process's entries, so a second one gives old rows. */
import * as Effect from "effect/Effect"
import type { Place } from "../../calls/Place.ts"
import { type Cache, ignored } from "../app/Cache.ts"
import { database } from "./none.ts"

export const make = (place: Place): Cache => {
  const stores = new Map<string, Map<string, unknown>>()
  return {
    layer: database(place),
    store: <A>(name: string) => {
      const held = new Map<string, ReadonlyArray<A>>()
      stores.set(name, held)
      return (key: string, load: Effect.Effect<ReadonlyArray<A>>) =>
        Effect.suspend(() => {
          const rows = held.get(key)
          if (rows !== undefined) return Effect.succeed(rows)
          return Effect.tap(load, (loaded) => Effect.sync(() => held.set(key, loaded)))
        })
    },
    reads: ignored,
    remove: (entries) =>
      Effect.map(entries, (all) => {
        for (const [name, key] of all) stores.get(name)?.delete(key)
      })
  }
}
