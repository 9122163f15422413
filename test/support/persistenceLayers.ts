/** The layers of `Persistence` and their uses, which the two editions of Effect name differently. */
import { PersistedCache, Persistence } from "@effect/experimental"
import { Effect, Option, PrimaryKey, Schema } from "effect"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"

class NameOf extends Schema.TaggedRequest<NameOf>()("NameOf", {
  payload: {},
  success: Schema.String,
  failure: Schema.String
}) {
  [PrimaryKey.symbol]() {
    return "key"
  }
}

/** The layers on which a `PersistedCache` runs: Effect's own, and this package's by their names. */
export const results = { inMemory: Persistence.layerResultMemory, own: { layerResult: GhostDBPersistence.layerResult } }

/** The layers of a `BackingPersistence`: Effect's own, and this package's by their names. */
export const backings = { inMemory: Persistence.layerMemory, own: { layer: GhostDBPersistence.layer } }

/** Reads "key" through a `PersistedCache` on the store "names", whose lookup gives this name. */
export const cachedName = (name: string) =>
  Effect.flatMap(
    PersistedCache.make({ storeId: "names", lookup: (_: NameOf) => Effect.succeed(name), timeToLive: () => "1 hour" }),
    (cache) => cache.get(new NameOf())
  )

/** Sets "key" in the backing store "names", and gives the value that it had. */
export const swapBacking = (value: object) =>
  Effect.gen(function* () {
    const store = yield* (yield* Persistence.BackingPersistence).make("names")
    return Option.getOrUndefined(yield* Effect.zipLeft(store.get("key"), store.set("key", value, Option.none())))
  })
