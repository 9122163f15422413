import { Effect, Option, Schema, type Scope } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import { valueOrError } from "../../support/cache.ts"
import { persisted, textIn } from "../../support/stored.ts"
import { memoized, type Options } from "./readers.ts"
import { namesOf } from "./table.ts"

type Call<A> = Effect.Effect<A, unknown, GhostDB | Scope.Scope>

interface Invalidator {
  /** Caches the result of a load, as a reader does after a miss. */
  readonly load: (row: Effect.Effect<string>) => Call<unknown>
  /** Caches the value "old". */
  readonly fill: Call<unknown>
  /** Says whether a reader gets that value. It stores nothing. */
  readonly state: Call<"old" | "ended">
  readonly invalidate: Call<unknown>
}

export type Way = (options?: Pick<Options, "namespace" | "transactional">) => Invalidator

const invalidator = (load: Invalidator["load"], read: Call<unknown>, invalidate: Call<unknown>): Invalidator => ({
  load,
  fill: load(Effect.succeed("old")),
  state: Effect.map(read, (value) => (String(value) === "old" ? "old" : "ended")),
  invalidate
})

/** The store has `staleFor`, so that an entry which is only made stale does not pass for one that has ended. */
export const storeOf = (options: Parameters<Way>[0] = {}) =>
  GhostDB.store("name", Schema.String, {
    transactional: true,
    ...options,
    ttl: "1 hour",
    staleFor: "1 hour",
    clearable: true,
    tags: (_, id) => [`user:${id}`]
  })

type Store = ReturnType<typeof storeOf>

const [noRow, newRow] = [Effect.fail("no row"), Effect.succeed("new")]

const anyValue = (store: Store): Call<unknown> => valueOrError(store.getOrElse("1", noRow))
const freshValue = (store: Store) => Effect.map(store.get("1"), Option.getOrNull)

const ofStore =
  (invalidate: (store: Store) => Call<unknown>, read = anyValue): Way =>
  (options) => {
    const store = storeOf(options)
    return invalidator((row) => store.getOrElse("1", row), read(store), invalidate(store))
  }

const ofFunction =
  (invalidate: (nameOf: ReturnType<typeof memoized>) => Call<unknown>): Way =>
  (options = {}) => {
    const nameOf = memoized(options)
    return invalidator((row) => nameOf.call("1", row), valueOrError(nameOf.call("1", noRow)), invalidate(nameOf))
  }

/** A call on many keys has its errors in its result. */
const orFail = (call: Call<ReadonlyMap<string, Parameters<typeof Effect.fromResult>[0]>>) =>
  Effect.flatMap(call, (results) => Effect.forEach(results.values(), (result) => Effect.fromResult(result)))

const keepStale = { keepStale: true }

const waysByKey = {
  delete: ofStore((store) => store.delete("1")),
  deleteMany: ofStore((store) => orFail(store.deleteMany(["0", "1"]))),
  expire: ofStore((store) => store.expire("1")),
  "expire with keepStale": ofStore((store) => store.expire("1", keepStale), freshValue),
  put: ofStore((store) => store.put("1", "new")),
  putMany: ofStore((store) => orFail(store.putMany(Object.entries({ 0: "new", 1: "new" })))),
  refresh: ofStore((store) => store.refresh("1", newRow)),
  "delete of a bound store": ofStore((store) => Effect.flatMap(store.bound, (bound) => bound.delete("1"))),
  "delete of memoize": ofFunction((nameOf) => nameOf.delete("1")),
  "refresh of memoize": ofFunction((nameOf) => nameOf.refresh("1", newRow))
}

const waysByTag = {
  "GhostDB.expireTags": ofStore(() => GhostDB.expireTags(["user:0", "user:1"])),
  expireTags: ofStore((store) => store.expireTags(["user:1"])),
  "expireTags with keepStale": ofStore((store) => store.expireTags(["user:1"], keepStale), freshValue),
  clear: ofStore((store) => store.clear),
  "expireAll with keepStale": ofStore((store) => store.expireAll(keepStale), freshValue)
}

const write = Effect.yieldNow

const waysAfterWriteByKey = {
  invalidating: ofStore((store) => write.pipe(store.invalidating("1"))),
  invalidatingMany: ofStore((store) => write.pipe(store.invalidatingMany(["0", "1"]))),
  "invalidating of memoize": ofFunction((nameOf) => write.pipe(nameOf.invalidating("1")))
}

const waysAfterWriteByTag = {
  "GhostDB.invalidatingTags": ofStore(() => write.pipe(GhostDB.invalidatingTags(["user:0", "user:1"]))),
  "invalidatingTags, bound": ofStore(() =>
    Effect.flatMap(GhostDB.invalidatingTags.bound, (invalidatingTags) => write.pipe(invalidatingTags(["user:1"])))
  ),
  "invalidatingTags of a bound store": ofStore((store) =>
    Effect.flatMap(store.bound, (bound) => write.pipe(bound.invalidatingTags(["user:1"])))
  )
}

const plainWays = {
  "GhostDB.delete": ofStore(() => GhostDB.delete("name:1")),
  "GhostDB.deleteMany": ofStore(() => orFail(GhostDB.deleteMany(["name:0", "name:1"]))),
  "GhostDB.flush": ofStore(() => GhostDB.flush)
}

const persistence = persisted("names")

/** These are the calls that a `PersistedCache` makes. */
const ofPersistence =
  (invalidate: (store: Effect.Success<typeof persistence>) => Call<unknown>): Way =>
  () =>
    invalidator(
      (row) =>
        Effect.flatMap(persistence, ({ get, set }) =>
          Effect.flatMap(Effect.andThen(get("1"), row), (name) => set("1", [name]))
        ),
      Effect.flatMap(persistence, ({ get }) => get("1")),
      Effect.flatMap(persistence, invalidate)
    )

const keyValueStore = GhostDBKeyValueStore.make({ prefix: "names:" })

const ofKeyValueStore =
  (invalidate: (store: Effect.Success<typeof keyValueStore>) => Call<unknown>): Way =>
  () =>
    invalidator(
      (row) => Effect.flatMap(Effect.all([keyValueStore, row]), ([store, name]) => store.set("1", name)),
      Effect.flatMap(keyValueStore, (store) => textIn(store, "1")),
      Effect.flatMap(keyValueStore, invalidate)
    )

const waysOfAdapters = {
  "remove of Persistence": ofPersistence((store) => store.remove("1")),
  "clear of Persistence": ofPersistence((store) => store.clear),
  "remove of KeyValueStore": ofKeyValueStore((store) => store.remove("1")),
  "clear of KeyValueStore": ofKeyValueStore((store) => store.clear)
}

const waysAfterWrite = { ...waysAfterWriteByKey, ...waysAfterWriteByTag }

export const invalidators = { ...waysByKey, ...waysByTag, ...waysAfterWrite, ...plainWays, ...waysOfAdapters }

export const afterWrite = namesOf(waysAfterWrite)
export const byKey = namesOf({ ...waysByKey, ...waysAfterWriteByKey })
export const byTag = namesOf({ ...waysByTag, ...waysAfterWriteByTag })
export const ofStores = [...byKey, ...byTag]
export const [plain, ofAdapters] = [namesOf(plainWays), namesOf(waysOfAdapters)]
export const ofKeyValues = ["remove of KeyValueStore", "clear of KeyValueStore"] as const
export const ofPersistedCache = ["remove of Persistence", "clear of Persistence"] as const
