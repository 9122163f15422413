/** Reads what the adapters have stored, because the two editions of Effect describe the adapters' interfaces differently. */
import type * as KeyValueStore from "@effect/platform/KeyValueStore"
import { Duration, Effect, Option } from "effect"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"

/** The text under a key, if there is any. */
export const textIn = (store: KeyValueStore.KeyValueStore, key: string) =>
  Effect.map(store.get(key), Option.getOrUndefined)

/** A store of a persistence, whose values expire only if `set` is given their milliseconds. */
export const persisted = (storeId: string, options?: GhostDBPersistence.PersistenceOptions) =>
  Effect.map(
    Effect.flatMap(GhostDBPersistence.make(options), (backing) => backing.make(storeId)),
    (store) => ({
      get: (key: string) => Effect.map(store.get(key), Option.getOrUndefined),
      getMany: (...keys: [string, ...Array<string>]) =>
        Effect.map(store.getMany(keys), (values) => values.map(Option.getOrUndefined)),
      set: (key: string, value: object, millis?: number) =>
        store.set(key, value, Option.map(Option.fromNullable(millis), Duration.millis)),
      setMany: (...entries: ReadonlyArray<readonly [key: string, value: object]>) =>
        store.setMany(entries.map(([key, value]) => [key, value, Option.none()])),
      remove: store.remove,
      clear: store.clear
    })
  )
