/** Makes a store: each method checks its arguments, finds the client, and passes on keys with the store's prefix. */

import type * as Clock from "effect/Clock"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Option from "effect/Option"
import type * as Schema from "effect/Schema"
import * as ManyKeys from "../../backend/ManyKeys.js"
import * as ReservedKeys from "../../backend/ReservedKeys.js"
import { fromEither } from "../../model/fromEither.js"
import type { GhostDBService } from "../../model/GhostDBService.js"
import * as misuse from "../../model/misuse.js"
import { escaped, illegal } from "../../model/shown.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Entries from "../entry/Entries.js"
import * as EntryFormat from "../entry/EntryFormat.js"
import * as Freshness from "../entry/Freshness.js"
import * as SchemaKey from "../entry/SchemaKey.js"
import * as Versions from "../entry/Versions.js"
import * as StoreKeys from "../keys/StoreKeys.js"
import type { Loading, Source } from "../load/Lookup.js"
import * as CacheAside from "../load/Read.js"
import { checkOptions, ignoredIn, keepsStale, ofWrite } from "../options/checkOptions.js"
import type { ExpireOptions, Expiry, StoreKeyOptions } from "../options/StoreOptions.js"
import * as StoreStats from "../stats/StoreStats.js"
import * as Stamps from "../tags/TagVersions.js"
import { sourceOf } from "./Loader.js"
import type { Loader, StoreOf } from "./StoreOf.js"
import * as StoreRequests from "./StoreRequests.js"
import * as Writes from "./Writes.js"

/** A store's options, whose types have been checked. */
export type Options<A, E, R, K> = Freshness.AnyOptions<A, E, R> &
  Omit<StoreKeyOptions<Expiry>, "key" | "version"> & {
    readonly key?: Schema.Schema<K, unknown> | undefined
    readonly version?: string | number | undefined
  }

/** What the methods of a store have in common. `E` and `R` stand for those of any call. */
interface Parts<Self, A, E, R, K> {
  readonly tag: Context.Tag<Self, GhostDBService>
  /** The client of a bound store. */
  readonly client?: GhostDBService
  readonly given: Options<A, E, R, K>
  readonly freshness: Freshness.Freshness<A, E, R>
  readonly entries: Entries.Entries<A, R>
  readonly fix: (id: K) => StoreKeys.Fixed<K>
  readonly keyOf: (id: K) => string
  /** The key of the stamp that clears the store. */
  readonly stamp: string | undefined
  /** Options of calls that have no effect, and that have been logged. */
  readonly reported: Set<string>
}

/**
 * A store of a schema's values. Throws on invalid options. Which errors can occur depends on the options, and so the
 * caller gives the store its type.
 */
export const make = <Self, A, I, E, R, K>(
  tag: Context.Tag<Self, GhostDBService>,
  schema: Schema.Schema<A, I, R>,
  given: Options<A, E, R, K>
): Methods => {
  checkOptions(schema, given)
  const { clearable, expiry, key, name, prefix = "", version } = given
  const stamp = clearable === true ? ReservedKeys.prefix(prefix) : undefined
  const freshness = Freshness.resolve(given)
  const unversioned = expiry === "exact" ? EntryFormat.exact : Entries.plain
  const format =
    version === undefined
      ? unversioned
      : Versions.format(version === "auto" ? SchemaKey.version(schema.ast) : String(version))
  const entries = Entries.make(schema, format, freshness, stamp, StoreStats.nameOf(name, prefix))
  // Invalid keys of untyped code are left unchanged, so that the client rejects them.
  const asText = (id: K) => (typeof id === "string" ? ReservedKeys.ofUser(`${prefix}${id}`) : (id as string))
  const fix = key === undefined ? (id: K) => ({ key: asText(id), id }) : StoreKeys.make(prefix, key)
  const keyOf = (id: K) => fix(id).key
  return methods({ tag, given, freshness, entries, fix, keyOf, stamp, reported: new Set() })
}

/** The compiler asks for each method that {@link StoreOf} declares. */
type Methods = Readonly<Record<keyof StoreOf<never, never>, unknown>>

const methods = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>): Methods => {
  const bound = withClient(parts, (client) => Effect.succeed(methods({ ...parts, client })))
  const all = { ...reads(parts), ...writes(parts), ...loads(parts), ...ends(parts), bound }
  const { client, entries, freshness, keyOf } = parts
  return StoreKeys.carry(all, keyOf, { client, stamps: entries.stampKeys(freshness.fixedTags) })
}

const withClient = <Self, B, E, R>(
  { client, tag }: Pick<Parts<Self, never, never, never, never>, "client" | "tag">,
  f: (db: GhostDBService, fiber: Fiber.RuntimeFiber<unknown, unknown>) => Effect.Effect<B, E, R>
): Effect.Effect<B, E, R | Self> =>
  client === undefined ? Fibers.withService(tag, f) : Fibers.withCaller((fiber) => f(client, fiber))

/** A command on many keys whose results are a map by key, as the user gave it. */
const onKeys =
  <Self, A, E, R, K, B>(
    parts: Parts<Self, A, E, R, K>,
    run: (
      db: GhostDBService,
      keys: ReadonlyArray<string>,
      clock: Clock.Clock
    ) => Effect.Effect<ReadonlyArray<B>, never, R>
  ) =>
  (keys: Iterable<K>) =>
    withClient(parts, (db, fiber) => {
      const ids = ManyKeys.distinctKeys(keys)
      return Effect.map(run(db, ids.map(parts.keyOf), Fibers.clockOf(fiber)), (results) => ManyKeys.zip(ids, results))
    })

const reads = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>) => {
  const { client, entries, keyOf, tag } = parts
  const getMany = onKeys(parts, (db, keys, clock) => Entries.getMany(db, entries, keys, clock))
  const request = StoreRequests.make(tag, getMany)
  return {
    get: (id: K) => withClient(parts, (db, fiber) => Entries.get(db, entries, keyOf(id), Fibers.clockOf(fiber))),
    getMany,
    getSomes: (ids: Iterable<K>) => Effect.flatMap(getMany(ids), (results) => fromEither(ManyKeys.somes(results))),
    request: client === undefined ? request : (id: K) => Effect.provideService(request(id), tag, client)
  }
}

const writes = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>) => {
  const { entries, fix, freshness, given, keyOf } = parts
  const withOptions = <B, E2>(
    name: string,
    id: K | undefined,
    options: unknown,
    run: (db: GhostDBService, freshness: Freshness.Freshness<A>) => Effect.Effect<B, E2, R>
  ) =>
    misuse.checked(name, options !== undefined && typeof id === "string" ? keyOf(id) : undefined, () => {
      const own =
        options === undefined ? freshness : Freshness.ofWrite(given, freshness, ofWrite<A>(given, options, name))
      return withClient(parts, (db) => run(db, own))
    })
  const put = (id: K, value: A, options?: unknown) =>
    withOptions("put", id, options, (db, own) => Writes.putOne(db, entries, { ...fix(id), value }, own))
  const add = (id: K, value: A, options?: unknown) =>
    withOptions("add", id, options, (db, own) =>
      ManyKeys.only(Writes.add(db, ManyKeys.oneByOne(db), entries, [{ ...fix(id), value }], own))
    )
  const many = (name: string, write: typeof Writes.put) => (pairs: Iterable<readonly [K, A]>, options?: object) =>
    withOptions(name, undefined, { ...options }, (db, own) => {
      const distinct = ManyKeys.distinctEntries(pairs)
      const values = Array.from(distinct, ([id, value]) => ({ ...fix(id), value }))
      const results = write(db, ManyKeys.of(db), entries, values, own)
      return Effect.map(results, (results) => ManyKeys.zip(distinct.keys(), results))
    })
  return {
    put,
    add,
    putMany: many("putMany", Writes.put),
    addMany: many("addMany", Writes.add)
  }
}

const loads = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>) => {
  const { entries, fix, freshness, given, keyOf, reported } = parts
  type Call = Freshness.AnyOptions<A, E, R>
  /** Runs a call with its options, which are checked while its caller is on the stack. */
  const withOptions = <B, E2, R2>(
    name: string,
    id: K | undefined,
    call: Call | undefined,
    run: (freshness: Freshness.Freshness<A, E, R>) => Effect.Effect<B, E2, R2>
  ): Effect.Effect<B, E2, R2> =>
    call === undefined
      ? run(freshness)
      : misuse.checked(name, typeof id === "string" ? keyOf(id) : undefined, () => {
          const ignored = ignoredIn(given, call).filter((option) => !reported.has(option))
          const ran = run(Freshness.ofCall(given, call))
          if (ignored.length === 0) return ran
          for (const option of ignored) reported.add(option)
          const names = ignored.map(escaped).join(", ")
          const warning = `GhostDB ${name} ignores unknown options: ${names}; a known one is ttl: "5m"`
          return Effect.zipRight(Effect.logWarning(warning), ran)
        })
  return {
    getOrElse: (
      id: K,
      effect: Effect.Effect<A, E, R> | ((old: Option.Option<A>) => Effect.Effect<A, E, R>),
      call?: Call
    ) =>
      withOptions("getOrElse", id, call, (own) =>
        withClient(parts, (db, fiber) => {
          const { id: copy, key } = fix(id)
          const source = new EffectSource(key, copy, entries, effect)
          return CacheAside.getOrElse(new CacheAside.Caller(db, entries, own, source, fiber), key)
        })
      ),
    getOrElseMany: (ids: Iterable<K>, loader: Loader<K, A, E, R>, call?: Call) =>
      withOptions("getOrElseMany", undefined, call, (own) =>
        withClient(parts, (db, fiber) => {
          const keys = new Map<K, string>()
          const copies = new Map<string, K>()
          for (const id of ManyKeys.iterable("keys", ids)) {
            const { id: copy, key } = fix(id)
            keys.set(id, key)
            copies.set(key, copy)
          }
          const source = sourceOf(copies, keyOf, loader)
          return CacheAside.getOrElseMany(new CacheAside.Caller(db, entries, own, source, fiber), keys)
        })
      ),
    refresh: (id: K, effect: Effect.Effect<A, E, R>, call?: Call) =>
      withOptions("refresh", id, call, (own) =>
        withClient(parts, (db) => {
          const { id: copy, key } = fix(id)
          return Writes.refresh(db, entries, key, copy, effect, own)
        })
      )
  }
}

/** The argument of `getOrElse`: an effect, or a function that makes it of the previous value. */
class EffectSource<A, E, R> implements Source<A, E, R> {
  readonly isMany = false
  readonly isOwnFailure = true

  constructor(
    private readonly key: string,
    private readonly id: unknown,
    private readonly entries: Entries.Entries<A, R>,
    private readonly effect: Effect.Effect<A, E, R> | ((previous: Option.Option<A>) => Effect.Effect<A, E, R>)
  ) {}

  idOf(): unknown {
    return this.id
  }

  load([one]: ReadonlyArray<Loading>): Effect.Effect<ReadonlyMap<string, A>, E, R> {
    const { effect, entries, id, key } = this
    const value = Effect.isEffect(effect)
      ? effect
      : Effect.flatMap(
          one?.previous === undefined
            ? Effect.succeedNone
            : Effect.orDie(Entries.recoverDecode("miss", entries.decode(one.previous.json))),
          (previous) =>
            misuse.effect(
              "getOrElse takes an effect, or a function that returns one",
              typeof effect === "function" ? effect(standingFor(id, previous)) : effect
            )
        )
    return Effect.map(value, (value) => new Map([[key, value]]))
  }
}

/**
 * The previous value, which reads as the key where a text or a number is made of it. People take the argument for the
 * key, and these are the uses that the compiler lets pass: all keys would get the value of one that does not exist.
 */
const standingFor = <A>(id: unknown, previous: Option.Option<A>): Option.Option<A> =>
  Object.create(Object.getPrototypeOf(previous), {
    ...Object.getOwnPropertyDescriptors(previous),
    [Symbol.toPrimitive]: { value: () => (typeof id === "object" ? String(id) : id) }
  })

const ends = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>) => {
  const { entries, keyOf, stamp } = parts
  const remove = (id: K) => withClient(parts, (db) => Writes.removeOne(db, keyOf(id)))
  const expireAll = (options?: ExpireOptions) =>
    withClient(parts, (db) => {
      if (stamp !== undefined) return Stamps.renew(db, [stamp], keepsStale(options))
      throw illegal("the store cannot be cleared: it is not made with clearable: true")
    })
  return {
    delete: remove,
    deleteMany: onKeys(parts, (db, keys) => Writes.remove(db, ManyKeys.of(db), keys)),
    expire: (id: K, options?: ExpireOptions) =>
      withClient(parts, (db) =>
        keepsStale(options) ? Writes.makeStale(db, entries, keyOf(id)) : Effect.asVoid(remove(id))
      ),
    expireTags: (tags: Iterable<string>, options?: ExpireOptions) =>
      withClient(parts, (db) => Writes.expireTags(db, tags, keepsStale(options))),
    expireAll,
    clear: expireAll()
  }
}
