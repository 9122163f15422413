/** The layers of `effect/persistence` and of this package, for the tests of layers. */
import { Effect, Schema } from "effect"
import { Persistable, PersistedCache, Persistence } from "effect/persistence"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"

const { layer, layerBackingGhostDB, layerGhostDB, layerResult } = GhostDBPersistence

class NameOf extends Persistable.Class<{ payload: { readonly key: string } }>()("NameOf", {
  primaryKey: ({ key }) => key,
  success: Schema.String
}) {}

/** The layers on which a `PersistedCache` runs: Effect's own, and this package's by their names. */
export const results = { inMemory: Persistence.layerMemory, own: { layerGhostDB, layerResult } }

/** The layers of a `BackingPersistence`: Effect's own, and this package's by their names. */
export const backings = { inMemory: Persistence.layerBackingMemory, own: { layer, layerBackingGhostDB } }

/** Reads "key" through a `PersistedCache` on the store "names", whose lookup gives this name. */
export const cachedName = (name: string) =>
  Effect.flatMap(
    PersistedCache.make((_: NameOf) => Effect.succeed(name), { storeId: "names", timeToLive: () => "1 hour" }),
    (cache) => cache.get(new NameOf({ key: "key" }))
  )

/** Sets "key" in the backing store "names", and gives the value that it had. */
export const swapBacking = (value: object) =>
  Effect.gen(function* () {
    const store = yield* (yield* Persistence.BackingPersistence).make("names")
    return yield* Effect.tap(store.get("key"), store.set("key", value, undefined))
  })
