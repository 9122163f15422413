/** Replaced because the stores of Effect 4 return undefined instead of None. */
import { Effect } from "effect"
import type { KeyValueStore } from "effect/persistence"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"

/** The text under a key, if there is any. */
export const textIn = (store: KeyValueStore.KeyValueStore, key: string) => store.get(key)

/** A store of a persistence, whose values never expire. */
export const persisted = (storeId: string, options?: GhostDBPersistence.PersistenceOptions) =>
  Effect.map(
    Effect.flatMap(GhostDBPersistence.make(options), (backing) => backing.make(storeId)),
    (store) => ({
      get: (key: string) => store.get(key),
      set: (key: string, value: object) => store.set(key, value, undefined),
      setMany: (key: string, value: object) => store.setMany([[key, value, undefined]])
    })
  )
