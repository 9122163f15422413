/**
 * Every way to read a value through the cache, and every way to change it. Values are versions of a source: whoever changes one does so
 * in the source first, and then in the cache.
 */

import { Effect, Option, Request, Schema } from "effect"
import { GhostDB, Resolver } from "effect-ghostdb"
import * as KeyValueStore from "effect-ghostdb/KeyValueStore"
import * as Persistence from "effect-ghostdb/Persistence"
import * as Requests from "../../support/Requests.ts"
import { persisted, textIn } from "../../support/stored.ts"

/** Asks the source for the version of a key. */
export type Load = (key: number) => Effect.Effect<number>

/** Reads a key's version; undefined if the cache has none and this way loads none. */
type Read = (key: number, load: Load) => Effect.Effect<number | undefined, unknown, GhostDB>

/** Tells the cache of a new version. */
type Write = (key: number, version: number) => Effect.Effect<unknown, unknown, GhostDB>

/** Keys that are stored alike. */
export interface Family {
  readonly reads: Readonly<Record<string, Read>>
  readonly writes: Readonly<Record<string, Write>>
}

const [long, short] = ["10 minutes", "1 second"] as const
const version = Schema.Number

/** Another key of the same family. */
const sibling = (key: number) => (key < names.length ? key + names.length : key - names.length)

/** Reads a key together with another one. */
const withSibling =
  <E>(
    read: (
      keys: ReadonlyArray<string>,
      loader: (keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<readonly [string, number]>>
    ) => Effect.Effect<ReadonlyMap<string, number>, E, GhostDB>
  ): Read =>
  (key, load) =>
    Effect.map(
      read([`${key}`, `${sibling(key)}`], (keys) =>
        Effect.forEach(keys, (key) => Effect.map(load(Number(key)), (version) => [key, version] as const), {
          concurrency: "unbounded"
        })
      ),
      (found) => found.get(`${key}`)
    )

/** The checker sets this for processes that audit every hit. The others use `forSchema`. */
const isAudited = process.env.FRESH_AUDIT !== undefined

interface Options {
  readonly ttl?: typeof short
  readonly clearable?: true
  readonly version?: string
}

const storeOf = (name: string, options: Options = {}) =>
  isAudited
    ? GhostDB.store(name, version, { ttl: long, audit: 1, ...options })
    : GhostDB.forSchema(version, { prefix: `${name}:`, ttl: long, expiry: "exact", ...options })

const exact = storeOf("exact")
/** A failed load pauses the audits of its store, so the keys whose loads always fail then have their own. */
const unstored = isAudited ? storeOf("unstored") : exact
const brief = storeOf("brief", { ttl: short })
const plain = GhostDB.forSchema(version, { prefix: "plain:", ttl: long, ...(isAudited && { audit: 1 }) })
const tagged = storeOf("tagged")
const clearable = (key: number) => storeOf(`clearable-${key}`, { clearable: true })

const versioned = (name: string) => storeOf("versioned", { version: name })
const [first, second] = [versioned("1"), versioned("2")]

/** A write that keeps stale values must not undo one that keeps none. */
const together = (...writes: ReadonlyArray<ReturnType<Write>>) => Effect.all(writes, { concurrency: "unbounded" })
const keepStale = { keepStale: true } as const

/** A flag's value is the last bit of its version. A read counts as the latest version that has that bit. */
const flagOf =
  (read: (key: string, load: Effect.Effect<number>) => ReturnType<Read>): Read =>
  (key, load) =>
    Effect.gen(function* () {
      const flag = yield* read(
        `flag-${key}`,
        Effect.map(load(key), (version) => version % 2)
      )
      if (flag === undefined) return undefined
      const latest = yield* load(key)
      return latest % 2 === flag ? latest : latest - 1
    })

/** What the source answers for some versions. */
class Gone extends Schema.TaggedError<Gone>()("Gone", { version }) {}

class VersionOf extends Request.TaggedClass("VersionOf")<
  { readonly key: number; readonly load: Load },
  number,
  never
> {}

const source = Requests.makeBatched((requests: ReadonlyArray<VersionOf>) =>
  Effect.forEach(
    requests,
    (request) => Effect.flatMap(request.load(request.key), (found) => Requests.succeed(request, found)),
    {
      concurrency: "unbounded",
      discard: true
    }
  )
)
const resolver = Resolver.cached(source, { store: plain, key: ({ key }) => `${key}` })

const keyValueStore = (key: number) => KeyValueStore.make({ prefix: `${key}` })
const persistence = (key: number) =>
  Effect.flatMap(Persistence.make(), (backing) => Effect.scoped(backing.make(`${key}`)))

/** By name. A key belongs to the family of its number. */
const families = {
  exact: {
    reads: {
      getOrElse: (key, load) => exact.getOrElse(`${key}`, load(key)),
      "getOrElse with a lock": (key, load) => exact.getOrElse(`${key}`, load(key), { lock: true }),
      "getOrElse within a time": (key, load) => exact.getOrElse(`${key}`, load(key), { timeout: { hard: "30ms" } }),
      getOrElseMany: withSibling(exact.getOrElseMany),
      "getOrElse of the whole key": (key, load) =>
        GhostDB.forSchema(version, { prefix: "", ttl: long, expiry: "exact" }).getOrElse(`exact:${key}`, load(key)),
      get: (key) => Effect.map(exact.get(`${key}`), Option.getOrUndefined),
      request: (key) => Effect.map(exact.request(`${key}`), Option.getOrUndefined)
    },
    writes: {
      put: (key, version) => exact.put(`${key}`, version),
      putMany: (key, version) =>
        Effect.flatMap(exact.putMany([[`${key}`, version]]), (all) => Effect.fromResult(all.get(`${key}`)!)),
      delete: (key) => exact.delete(`${key}`),
      deleteMany: (key) => Effect.flatMap(exact.deleteMany([`${key}`]), (all) => Effect.fromResult(all.get(`${key}`)!))
    }
  },
  brief: {
    reads: {
      staleFor: (key, load) => brief.getOrElse(`${key}`, load(key), { staleFor: "1 minute" }),
      "staleFor with a lock": (key, load) => brief.getOrElse(`${key}`, load(key), { staleFor: "1 minute", lock: true }),
      "staleFor within a time": (key, load) =>
        brief.getOrElse(`${key}`, load(key), { staleFor: "1 minute", timeout: { soft: "20ms" } }),
      refreshAhead: (key, load) => brief.getOrElse(`${key}`, load(key), { refreshAhead: true })
    },
    writes: {
      put: (key, version) => brief.put(`${key}`, version),
      delete: (key) => brief.delete(`${key}`),
      refresh: (key, version) => brief.refresh(`${key}`, Effect.succeed(version)),
      "expire beside keepStale": (key) => together(brief.expire(`${key}`, keepStale), brief.expire(`${key}`))
    }
  },
  plain: {
    reads: {
      "getOrElse of plain values": (key, load) => plain.getOrElse(`${key}`, load(key)),
      "getOrElseMany of plain values": withSibling(plain.getOrElseMany),
      "a resolver": (key, load) => Effect.request(new VersionOf({ key, load }), resolver)
    },
    writes: { put: (key, version) => plain.put(`${key}`, version), delete: (key) => plain.delete(`${key}`) }
  },
  tagged: {
    reads: {
      "getOrElse with a tag": (key, load) => tagged.getOrElse(`${key}`, load(key), { tags: [`tag-${key}`] }),
      "staleFor with a tag and a lock": (key, load) =>
        tagged.getOrElse(`${key}`, load(key), { tags: [`tag-${key}`], staleFor: "1 minute", lock: true })
    },
    writes: {
      expireTags: (key) => GhostDB.expireTags([`tag-${key}`]),
      delete: (key) => tagged.delete(`${key}`),
      "expireTags beside keepStale": (key) =>
        together(GhostDB.expireTags([`tag-${key}`], keepStale), GhostDB.expireTags([`tag-${key}`]))
    }
  },
  clearable: {
    reads: {
      "getOrElse of a clearable store": (key, load) => clearable(key).getOrElse("it", load(key)),
      "a resolver on a clearable store": (key, load) =>
        Effect.request(
          new VersionOf({ key, load }),
          Resolver.cached(source, { store: clearable(key), key: () => "it" })
        )
    },
    writes: { clear: (key) => clearable(key).clear, put: (key, version) => clearable(key).put("it", version) }
  },
  versioned: {
    reads: {
      "getOrElse of one version": (key, load) => first.getOrElse(`${key}`, load(key)),
      "getOrElse of another version": (key, load) => second.getOrElse(`${key}`, load(key))
    },
    writes: { put: (key, version) => first.put(`${key}`, version), delete: (key) => second.delete(`${key}`) }
  },
  failing: {
    reads: {
      "getOrElse with failures": (key, load) =>
        exact
          .getOrElse(
            `failing-${key}`,
            Effect.filterOrFail(
              load(key),
              (version) => version % 2 === 0,
              (version) => new Gone({ version })
            ),
            { failure: { schema: Gone, ttl: long } }
          )
          .pipe(Effect.catchTag("Gone", ({ version }) => Effect.succeed(version)))
    },
    writes: { delete: (key) => exact.delete(`failing-${key}`) }
  },
  unstored: {
    reads: {
      "getOrElse whose load fails": (key, load) =>
        unstored
          .getOrElse(
            `unstored-${key}`,
            Effect.flatMap(load(key), (version) => new Gone({ version }))
          )
          .pipe(Effect.catchTag("Gone", ({ version }) => Effect.succeed(version)))
    },
    writes: {
      put: (key, version) => unstored.put(`unstored-${key}`, version),
      delete: (key) => unstored.delete(`unstored-${key}`)
    }
  },
  flag: {
    reads: {
      "getOrElse of a flag": flagOf(plain.getOrElse),
      "refresh of a flag": flagOf((key, load) => Effect.as(plain.refresh(key, load), undefined))
    },
    writes: {
      put: (key, version) => plain.put(`flag-${key}`, version % 2),
      delete: (key) => plain.delete(`flag-${key}`)
    }
  },
  keyValueStore: {
    reads: {
      KeyValueStore: (key) =>
        Effect.map(
          Effect.flatMap(keyValueStore(key), (store) => textIn(store, "it")),
          (found) => (found === undefined ? undefined : Number(found))
        )
    },
    writes: {
      set: (key, version) => Effect.flatMap(keyValueStore(key), (store) => store.set("it", `${version}`)),
      remove: (key) => Effect.flatMap(keyValueStore(key), (store) => store.remove("it")),
      clear: (key) => Effect.flatMap(keyValueStore(key), (store) => store.clear)
    }
  },
  persistence: {
    reads: {
      /** As `PersistedCache` and persisted resolvers do. */
      Persistence: (key, load) =>
        Effect.gen(function* () {
          const store = yield* Effect.scoped(persisted(`${key}`))
          const found = yield* store.get("it")
          if (Array.isArray(found)) return Number(found[0])
          const version = yield* load(key)
          yield* store.set("it", [version])
          return version
        })
    },
    writes: {
      remove: (key) => Effect.flatMap(persistence(key), (store) => store.remove("it")),
      clear: (key) => Effect.flatMap(persistence(key), (store) => store.clear)
    }
  },
  flushed: {
    reads: { "getOrElse before a flush": (key, load) => exact.getOrElse(`flushed-${key}`, load(key)) },
    writes: {
      flush: () =>
        Effect.filterOrFail(
          GhostDB.flush,
          (answer) => answer === "FLUSHED",
          () => ({ _tag: "NotFlushed" })
        )
    }
  }
} satisfies Readonly<Record<string, Family>>

const names = Object.keys(families)

/** How many keys there are: two of each family. */
export const keyCount = 2 * names.length

/** The family of a key. */
export const familyOf = (key: number): Family => Object.values(families)[key % names.length]!

/** Whether the entries that the key's reads load are marked as loaded. */
export const isMarked = (key: number): boolean =>
  !Array.of<Family>(families.plain, families.flag, families.keyValueStore, families.persistence).includes(familyOf(key))

/** Whether changing the key ends the entries of all others, too. */
export const isSweeping = (key: number): boolean => familyOf(key) === families.flushed

/** Whether the key's loads count. The reads of the other families load two versions, or nearly always ask the source. */
export const isComparable = (key: number): boolean =>
  !Array.of<Family>(families.versioned, families.unstored, families.flag).includes(familyOf(key))
