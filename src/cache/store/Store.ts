/** Makes a store: each method checks its arguments, finds the client, and passes on keys with the store's prefix. */

import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type * as Schema from "effect/Schema"
import type { Backend } from "../../backend/Backend.js"
import * as Batch from "../../backend/Batch.js"
import * as ReservedKeys from "../../backend/ReservedKeys.js"
import * as Service from "../../backend/Service.js"
import { fromEither } from "../../model/fromEither.js"
import type { GhostDBService } from "../../model/GhostDBService.js"
import * as misuse from "../../model/misuse.js"
import { escaped, illegal } from "../../model/shown.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Entries from "../entry/Entries.js"
import * as EntryFormat from "../entry/EntryFormat.js"
import type { Keyed } from "../entry/Prepare.js"
import * as SchemaKey from "../entry/SchemaKey.js"
import * as Versions from "../entry/Versions.js"
import * as StoreKeys from "../keys/StoreKeys.js"
import { EffectSource } from "../load/EffectSource.js"
import * as Read from "../load/Read.js"
import { checkOptions, ignoredIn, keepsStale, ofWrite } from "../options/checkOptions.js"
import * as Settings from "../options/Settings.js"
import type { ExpireOptions, Expiry, StoreKeyOptions } from "../options/StoreOptions.js"
import * as StoreStats from "../stats/StoreStats.js"
import * as Enclosing from "../tags/Enclosing.js"
import * as PendingRead from "../tags/PendingRead.js"
import * as Rule from "../transactions/Rule.js"
import * as Internals from "./Internals.js"
import { sourceOf } from "./Loader.js"
import * as Operations from "./Operations.js"
import type { Loader, StoreOf } from "./StoreOf.js"
import * as StoreRequests from "./StoreRequests.js"
import * as Writes from "./Writes.js"

/** A store's options, whose types have been checked. */
export type Options<A, E, R, K> = Settings.AnyOptions<A, E, R> &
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
  readonly settings: Settings.Settings<A, E, R>
  readonly entries: Entries.Entries<A, R>
  /** These apply outside transactions. */
  readonly operations: Operations.Operations<A, R>
  readonly fix: (id: K) => StoreKeys.Fixed<K>
  readonly keyOf: (id: K) => string
  /** A store that can be cleared has a version of its own under this key. */
  readonly clearKey: string | undefined
  /** These options of calls have no effect, and have been logged once. */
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
  const clearKey = clearable === true ? ReservedKeys.prefix(prefix) : undefined
  const settings = Settings.resolve(given)
  const unversioned = expiry === "exact" ? EntryFormat.exact : EntryFormat.plain
  const format =
    version === undefined
      ? unversioned
      : Versions.format(() => (version === "auto" ? SchemaKey.version(schema.ast) : String(version)))
  const entries = Entries.make(schema, format, settings, clearKey, StoreStats.nameOf(name, prefix))
  // Invalid keys of untyped code are left unchanged, so that the client rejects them.
  const asText = (id: K) => (typeof id === "string" ? ReservedKeys.ofUser(`${prefix}${id}`) : (id as string))
  const fix = key === undefined ? (id: K) => ({ key: asText(id), id }) : StoreKeys.make(prefix, key)
  const keyOf = (id: K) => fix(id).key
  const operations = Operations.make(entries)
  return methods({ tag, given, settings, entries, operations, fix, keyOf, clearKey, reported: new Set() })
}

/** The compiler asks for each method that {@link StoreOf} declares. */
type Methods = Readonly<Record<keyof StoreOf<never, never>, unknown>>

const methods = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>): Methods => {
  const { client, entries, fix, given, tag } = parts
  const bound = Effect.map(client === undefined ? tag : Effect.succeed(client), (client) =>
    methods({ ...parts, client })
  )
  const all = { ...reads(parts), ...writes(parts), ...loads(parts), ...ends(parts), bound }
  return Internals.attach(all, { client, entries, fix, transactional: given.transactional })
}

type Caller = Fiber.RuntimeFiber<unknown, unknown>

/** Each method begins here, so this is where a caller in a transaction gets other operations. */
const withBackend = <Self, A, E, R, K, B, F, S>(
  { client, given, operations, tag }: Parts<Self, A, E, R, K>,
  f: (backend: Backend, operations: Operations.Operations<A, R>, fiber: Caller) => Effect.Effect<B, F, S>
): Effect.Effect<B, F, S | Self> => {
  const run = (service: GhostDBService, fiber: Caller) =>
    f(Service.backendOf(service), Rule.operationsIn(Fibers.contextOf(fiber), operations, given), fiber)
  return client === undefined ? Fibers.withService(tag, run) : Fibers.withCaller((fiber) => run(client, fiber))
}

/**
 * After a write, removes the entries that version 0.1.0 keeps for the same keys under other texts. The result is that
 * of the write alone, because no process of this version reads those entries.
 */
const withFormerKeys = <A, R, B, F, S>(
  backend: Backend,
  operations: Operations.Operations<A, R>,
  keys: ReadonlyArray<StoreKeys.Fixed<unknown>>,
  write: Effect.Effect<B, F, S>
): Effect.Effect<B, F, S> => {
  if (keys.every(({ formerKey }) => formerKey === undefined)) return write
  const formerKeys = keys.flatMap(({ formerKey }) => formerKey ?? [])
  return Effect.tap(write, () => operations.delete(backend, formerKeys))
}

const reads = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>) => {
  const { client, entries, fix, keyOf, settings, tag } = parts
  const pendingIn = (backend: Backend, fiber: Caller) => PendingRead.of(Enclosing.of(fiber), backend, entries, settings)
  const one = <F, S>(backend: Backend, fiber: Caller, id: K, read: Effect.Effect<Option.Option<A>, F, S>) =>
    pendingIn(backend, fiber)?.run([fix(id)], read, Option.isSome) ?? read
  const getMany = (given: Iterable<K>) => {
    const all = Batch.repeatable(given)
    return withBackend(parts, (backend, operations, fiber) => {
      const ids = Batch.distinctKeys(all)
      const read = operations.getMany(backend, ids.map(keyOf), fiber)
      const results =
        pendingIn(backend, fiber)?.run(ids.map(fix), read, (found, _, at) => {
          const result = found[at]
          return result?._tag === "Right" && Option.isSome(result.right)
        }) ?? read
      return Effect.map(results, (results) => Batch.zip(ids, results))
    })
  }
  // Any fiber may run a batch, so each load has batches of its own, which run as part of it.
  const requests = new WeakMap<Enclosing.Loads, ReturnType<typeof requestIn>>()
  const requestIn = (loads: Enclosing.Loads) =>
    StoreRequests.make(tag, (ids: Iterable<K>) => Enclosing.within(loads, getMany(ids)))
  const inBatch = (id: K, loads: Enclosing.Loads) => {
    const request = requests.get(loads) ?? requestIn(loads)
    requests.set(loads, request)
    return client === undefined ? request(id) : Effect.provideService(request(id), tag, client)
  }
  return {
    get: (id: K) =>
      withBackend(parts, (backend, operations, fiber) =>
        one(backend, fiber, id, operations.get(backend, keyOf(id), fiber))
      ),
    getMany,
    getSomes: (ids: Iterable<K>) => Effect.flatMap(getMany(ids), (results) => fromEither(Batch.somes(results))),
    request: (id: K) =>
      withBackend(parts, (backend, operations, fiber) =>
        one(backend, fiber, id, operations.request?.(backend, keyOf(id), fiber) ?? inBatch(id, Enclosing.of(fiber)))
      )
  }
}

const writes = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>) => {
  const { entries, fix, settings, given, keyOf } = parts
  type Command = "put" | "add"
  type Write = (values: ReadonlyArray<Keyed<A>>) => ReturnType<typeof Writes.put<A, R>>
  const withOptions = <B, E2>(
    name: string,
    command: Command,
    id: K | undefined,
    options: unknown,
    run: (write: Write) => Effect.Effect<B, E2, R>
  ) =>
    misuse.checked(name, options !== undefined && typeof id === "string" ? keyOf(id) : undefined, () => {
      const own = options === undefined ? settings : Settings.ofWrite(given, settings, ofWrite<A>(given, options, name))
      return withBackend(parts, (backend, operations) =>
        run((values) => withFormerKeys(backend, operations, values, operations[command](backend, entries, values, own)))
      )
    })
  const one = (command: Command) => (id: K, value: A, options?: unknown) =>
    withOptions(command, command, id, options, (write) => Batch.only(write([{ ...fix(id), value }])))
  const many = (command: Command) => (pairs: Iterable<readonly [K, A]>, options?: object) => {
    const all = Batch.repeatable(pairs)
    return withOptions(`${command}Many`, command, undefined, { ...options }, (write) => {
      const distinct = Batch.distinctEntries(all)
      const results = write(Array.from(distinct, ([id, value]) => ({ ...fix(id), value })))
      return Effect.map(results, (results) => Batch.zip(distinct.keys(), results))
    })
  }
  return { put: one("put"), add: one("add"), putMany: many("put"), addMany: many("add") }
}

const loads = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>) => {
  const { entries, fix, settings, given, keyOf, reported } = parts
  type Call = Settings.AnyOptions<A, E, R>
  /** Runs a call with its options, which are checked while its caller is on the stack. */
  const withOptions = <B, E2, R2>(
    name: string,
    id: K | undefined,
    call: Call | undefined,
    run: (settings: Settings.Settings<A, E, R>) => Effect.Effect<B, E2, R2>
  ): Effect.Effect<B, E2, R2> =>
    call === undefined
      ? run(settings)
      : misuse.checked(name, typeof id === "string" ? keyOf(id) : undefined, () => {
          const ignored = ignoredIn(given, call).filter((option) => !reported.has(option))
          const ran = run(Settings.ofCall(given, settings, call))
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
        withBackend(parts, (backend, operations, fiber) => {
          const fixed = fix(id)
          const source = new EffectSource(fixed.key, fixed.id, entries, own, effect)
          const caller = new Read.Caller(backend, entries, own, source, fiber)
          const value = operations.getOrElse(caller, fixed.key)
          return caller.pending?.run([fixed], value, () => true) ?? value
        })
      ),
    getOrElseMany: (ids: Iterable<K>, loader: Loader<K, A, E, R>, call?: Call) => {
      const all = Batch.repeatable(ids)
      return withOptions("getOrElseMany", undefined, call, (own) =>
        withBackend(parts, (backend, operations, fiber) => {
          const keys = new Map<K, string>()
          const copies = new Map<string, K>()
          for (const id of Batch.iterable("keys", all)) {
            const { id: copy, key } = fix(id)
            keys.set(id, key)
            copies.set(key, copy)
          }
          const source = sourceOf(backend.context, copies, keyOf, loader)
          const caller = new Read.Caller(backend, entries, own, source, fiber)
          const values = operations.getOrElseMany(caller, keys)
          if (caller.pending === undefined) return values
          const asked = Array.from(keys, ([given, key]) => ({ given, key, id: copies.get(key) }))
          return caller.pending.run(asked, values, (found, { given }) => found.has(given))
        })
      )
    },
    refresh: (id: K, effect: Effect.Effect<A, E, R>, call?: Call) =>
      withOptions("refresh", id, call, (own) =>
        withBackend(parts, (backend, operations, fiber) => {
          const fixed = fix(id)
          const refreshed = operations.refresh(backend, entries, fixed.key, fixed.id, effect, own)
          const value = withFormerKeys(backend, operations, [fixed], refreshed)
          const pending = PendingRead.of(Enclosing.of(fiber), backend, entries, own)
          if (pending === undefined) return value
          const handedOn = Effect.tap(value, (value) =>
            Effect.sync(() => pending.loaded(() => Entries.tagKeysOf(entries, own, [value], fixed.id)))
          )
          return pending.run([fixed], handedOn, () => true)
        })
      )
  }
}

const ends = <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>) => {
  const { entries, fix, clearKey } = parts
  const remove = (backend: Backend, operations: Operations.Operations<A, R>, ids: ReadonlyArray<K>) => {
    const fixed = ids.map(fix)
    const keys = fixed.map(({ key }) => key)
    return withFormerKeys(backend, operations, fixed, operations.delete(backend, keys))
  }
  const expireAll = (options?: ExpireOptions) =>
    withBackend(parts, (backend, operations) => {
      if (clearKey !== undefined) return operations.expire(backend, [clearKey], keepsStale(options))
      throw illegal("the store cannot be cleared: it is not made with clearable: true")
    })
  return {
    delete: (id: K) => withBackend(parts, (backend, operations) => Batch.only(remove(backend, operations, [id]))),
    deleteMany: (given: Iterable<K>) => {
      const all = Batch.repeatable(given)
      return withBackend(parts, (backend, operations) => {
        const ids = Batch.distinctKeys(all)
        return Effect.map(remove(backend, operations, ids), (results) => Batch.zip(ids, results))
      })
    },
    expire: (id: K, options?: ExpireOptions) =>
      withBackend(parts, (backend, operations) => {
        if (!keepsStale(options)) return Effect.asVoid(Batch.only(remove(backend, operations, [id])))
        const fixed = fix(id)
        return withFormerKeys(backend, operations, [fixed], operations.makeStale(backend, entries, fixed.key))
      }),
    expireTags: (given: Iterable<string>, options?: ExpireOptions) => {
      const tags = Batch.repeatable(given)
      return withBackend(parts, (backend, operations) =>
        operations.expire(backend, Writes.keysOfTags(tags), keepsStale(options))
      )
    },
    expireAll,
    clear: expireAll()
  }
}
