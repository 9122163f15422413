/**
 * Works out, once for each call, which entries of a store a reader may use. Normally those are all of its tenant's
 * **view** of the store. The `owner` of a caller's **namespace** is its tenant, `nobody` **outside** any namespace, or
 * `everybody` if it may work for several, which is **ambiguous**. `rule` is the store's option `namespace`. By default
 * or with `"optional"`, callers outside have a view of their own, `root`. With `"required"` they are refused, and with
 * `"common"` all callers share `root`. Three members of `ReadAccess` restrict a reader further:
 *
 * - `bypass`: the caller does not ask the cache at all. It is in a transaction whose end this package tracks, or may
 *   work for several tenants, or has given a bad key, or the cache is off.
 * - `isolation`: it gets entries that were put, but none that were loaded, and shares no load. It is in a database
 *   driver's transaction, or may have lost its tenant by accident, as across a `runPromise`.
 * - `ownWrites`: it is changing some data, and gets no entry that was loaded from that data.
 */
import * as Effect from "effect/Effect"
import type { Backend, ReadOptions } from "../../core/backend/Backend.ts"
import * as Service from "../../core/backend/Service.ts"
import * as WithReadTimeout from "../../core/backend/WithReadTimeout.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import * as SharedValues from "../audit/SharedValues.ts"
import * as Difference from "../codec/Difference.ts"
import * as Changes from "../context/Changes.ts"
import * as CurrentNamespace from "../context/CurrentNamespace.ts"
import * as Namespaces from "../context/Namespaces.ts"
import * as Owners from "../context/Owners.ts"
import * as StoreUse from "../context/StoreUse.ts"
import type { Entries } from "../entry/Entries.ts"
import type { EncodedKey } from "../keys/StoreKeys.ts"
import { ForeignKey } from "../keys/TakenPrefixes.ts"
import type { Access, OwnWrites } from "../lookup/Call.ts"
import * as Caller from "../lookup/Caller.ts"
import type { NamespaceRule } from "../options/StoreOptions.ts"
import * as Gossip from "../partitions/Gossip.ts"
import type { Bypass } from "../stats/Reasons.ts"
import * as Untracked from "../transactions/Untracked.ts"
import * as Warnings from "../Warnings.ts"
import { type Parts, withCaller } from "./Access.ts"
import type { Keyed, Views } from "./TenantViews.ts"

/**
 * The caller's namespace. A resolver's batch may hold several tenants' requests, and then just bypasses the cache. But
 * if its fiber has no tenant, a `"required"` store must refuse it. So it counts as outside, and `views.of` throws.
 */
const namespaceOf = <A, R, K>({ fiber, namespace }: Caller.Caller, views: Views<A, R, K>): Namespaces.Namespace => {
  const lacksRequired = views.rule === "required" && !CurrentNamespace.hasTenant(fiber)
  return lacksRequired && views.isAmbiguous(namespace.owner) ? CurrentNamespace.outside : namespace
}

/**
 * The data that the caller is changing, if any: the keys and tags of an `invalidating(…)` whose write it runs in, and
 * those that it has removed in a transaction whose end this package does not track.
 */
const ownWritesOf = <A, R>(
  caller: Caller.Caller,
  transaction: Caller.Caller["transaction"],
  { format, owner, tagKeys }: Entries<A, R>,
  rule: NamespaceRule | undefined
): OwnWrites | undefined => {
  const removed = transaction?._tag === "Untracked" ? Untracked.changesOf(transaction) : undefined
  const changes = removed === undefined ? caller.changes : [...caller.changes, removed]
  if (changes === Changes.none) return undefined
  // A load can acquire any tag while it runs, if its entry has room for tags. `encodeKey` checks the call's keys.
  const mayHaveTags = format.hasEnvelope || tagKeys([]).length > 0
  const affectsLoads = mayHaveTags && Changes.includeTags(changes)
  // Which writes count besides those of the exact key. For `"outside"`, any tenant's write of the same key does. For
  // `"tenant"`, a write of it without a tenant does, which ends tenants' entries only in a store without a `rule`.
  const side = owner === Owners.nobody ? "outside" : rule === undefined ? "tenant" : undefined
  return { changes, affectsLoads, side }
}

/** A store as one caller may read it. A call encodes all its keys first, since a bad key makes it bypass the cache. */
export class ReadAccess<A, R, K> implements Access<A, R> {
  readonly caller: Caller.Caller
  readonly backend: Backend
  /** The store with the keys and tags of the caller's tenant. */
  readonly view: Keyed<A, R, K>
  readonly entries: Entries<A, R>
  readonly transaction: Access<A, R>["transaction"]
  /** Set only in tests that check that callers leave shared values unchanged. */
  readonly onValue: Access<A, R>["onValue"]
  readonly ownWrites: OwnWrites | undefined
  readonly isolation: Caller.Isolation | undefined
  readOptions: ReadOptions
  bypass: Bypass | undefined = undefined
  /** Logs what is wrong with the call, if the user should know. */
  warning: Effect.Effect<void> | undefined = undefined
  #unencodable: Array<K> | undefined = undefined

  constructor(
    service: GhostDBService,
    caller: Caller.Caller,
    views: Views<A, R, K>,
    transactional: boolean | undefined
  ) {
    this.caller = caller
    const namespace = namespaceOf(caller, views)
    const view = views.of(namespace.owner)
    const { entries } = view
    this.view = view
    this.entries = entries
    this.readOptions = entries.readOptions
    this.backend = WithReadTimeout.within(Service.backendOf(service), entries.settings.readTimeout ?? Infinity)
    this.transaction = Caller.transactionFor(caller, transactional)
    this.ownWrites = ownWritesOf(caller, this.transaction, entries, views.rule)
    this.isolation = Caller.isolationOf(caller, views.rule, transactional)
    this.onValue = SharedValues.watcherOf(this.backend)
    this.#recordUse(views, namespace)

    const { context } = this.backend
    if (this.isolation === "namespace") this.warning = Warnings.readWithoutNamespace(context, entries.name.text)
    if (this.transaction?._tag === "Tracked") this.bypass = "transaction"
    if (context.isOff === true) this.#bypassCache("off", undefined)
    if (views.isAmbiguous(namespace.owner))
      this.#bypassCache("namespace", Warnings.ambiguousNamespace(context, entries.name.text))
  }

  #recordUse(views: Views<A, R, K>, namespace: Namespaces.Namespace): void {
    // An enclosing load for all tenants must not cache what it has made of one tenant's data.
    const mayReadTenantData = this.view !== views.root || this.isolation === "namespace"
    if (mayReadTenantData) Namespaces.recordTenantRead(namespace, this.caller.loads)
    // From now on, a tenant's write checks for an entry of its key outside namespaces, unless all share one entry.
    if (namespace.owner === Owners.nobody && views.rule !== "common")
      StoreUse.of(this.backend.context, this.entries.name.text).isUsedOutside = true
  }

  /**
   * Converts a user's key to its text on the server. A key that cannot be encoded makes a transparent store
   * (`GhostDB.store`) bypass the cache, with a placeholder text for this call. Other stores throw, unless the key is
   * refused only because it lies under another store's prefix (`ForeignKey`).
   */
  encodeKey(id: K): EncodedKey<K> {
    const { entries } = this.view
    try {
      const encoded = this.view.encodeKey(id)
      if (this.ownWrites !== undefined && Changes.include(this.ownWrites.changes, encoded.key, this.ownWrites.side))
        this.ownWrites.affectsLoads = true
      return encoded
    } catch (refusal) {
      if (!entries.isTransparent && !(refusal instanceof ForeignKey)) throw refusal
      this.#bypassCache("key", Warnings.unfitKey(this.backend.context, entries.name.text, String(refusal)))
      this.#unencodable ??= []
      const at = this.#unencodable.findIndex((other) => Difference.find(id, other) === undefined)
      return { key: `{unfit ${at < 0 ? this.#unencodable.push(id) - 1 : at}}`, id }
    }
  }

  /** Runs a read. Under a network partition, it first waits for news of the nodes that other clients cannot reach. */
  run<B, F, S>(make: (access: this) => Effect.Effect<B, F, S>): Effect.Effect<B, F, S> {
    const { backend, bypass, entries } = this
    const wait = bypass === undefined ? Gossip.beforeRead(backend.context, entries.settings.readTimeout) : undefined
    return wait === undefined
      ? this.#afterWarning(make(this))
      : Effect.flatMap(wait, () => this.#afterWarning(make(this)))
  }

  #afterWarning<B, F, S>(read: Effect.Effect<B, F, S>): Effect.Effect<B, F, S> {
    return this.warning === undefined ? read : Effect.andThen(this.warning, read)
  }

  #bypassCache(reason: Bypass, warning: Effect.Effect<void> | undefined): void {
    this.bypass = reason
    this.warning = warning
  }
}

export const reading = <Self, A, E, R, K, B, F, S>(
  parts: Parts<Self, A, E, R, K>,
  f: (access: ReadAccess<A, R, K>) => Effect.Effect<B, F, S>
): Effect.Effect<B, F, S | Self> =>
  withCaller(parts, (service, caller) =>
    new ReadAccess(service, caller, parts.views, parts.options.transactional).run(f)
  )
