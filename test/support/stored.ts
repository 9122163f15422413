/** Short ways to use Effect's key-value store and persistence. */
import { Array as Arr, Duration, Effect } from "effect"
import type { KeyValueStore } from "effect/persistence"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"

/** The text under a key, if there is any. */
export const textIn = (store: KeyValueStore.KeyValueStore, key: string) => store.get(key)

/** A store of a persistence, whose values expire only if `set` is given their milliseconds. */
export const persisted = (storeId: string, options?: GhostDBPersistence.PersistenceOptions) =>
  Effect.map(
    Effect.flatMap(GhostDBPersistence.make(options), (backing) => backing.make(storeId)),
    (store) => ({
      get: (key: string) => store.get(key),
      getMany: (...keys: [string, ...Array<string>]) => store.getMany(keys),
      set: (key: string, value: object, millis?: number) =>
        store.set(key, value, millis === undefined ? undefined : Duration.millis(millis)),
      setMany: (...entries: Arr.NonEmptyArray<readonly [key: string, value: object]>) =>
        store.setMany(Arr.map(entries, ([key, value]) => [key, value, undefined] as const)),
      remove: store.remove,
      clear: store.clear
    })
  )
