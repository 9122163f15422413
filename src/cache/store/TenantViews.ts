/**
 * The views of a store. A view is the store as one tenant sees it, with that tenant's namespace in each key and tag. An
 * **owner** is a tenant, `nobody` for callers outside any namespace, or `everybody`: as a view's owner, that means
 * entries which all tenants share, and as a caller's, that its tenant is unknown.
 */
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as Owners from "../context/Owners.ts"
import * as StoreUse from "../context/StoreUse.ts"
import * as Entries from "../entry/Entries.ts"
import type { EncodedKey } from "../keys/StoreKeys.ts"
import * as Settings from "../options/Settings.ts"
import type { NamespaceRule } from "../options/StoreOptions.ts"

/** The part of a view that reads need. */
export interface Keyed<A, R, K> {
  readonly entries: Entries.Entries<A, R>
  /** Converts a user's key to its text on the server, and copies the key. */
  readonly encodeKey: (id: K) => EncodedKey<K>
}

export interface View<A, R, K> extends Keyed<A, R, K> {
  /** The key that `clear` writes to invalidate all entries. It is undefined if the store cannot be cleared. */
  readonly clearKey: string | undefined
}

interface Options {
  /** The store's option `namespace`. */
  readonly rule: NamespaceRule | undefined
  /** The store's prefix if the store can be cleared, or else empty. */
  readonly clearable: ReadonlyArray<string>
}

/** A store keeps the views of this many tenants. Making one again takes microseconds. */
const maxViews = 1000

export class Views<A, R, K> {
  private readonly entries: Entries.Entries<A, R>
  private readonly encodeKey: (id: K) => EncodedKey<K>
  private readonly options: Options
  /** The view for callers outside any namespace. It is the only view of a store with `namespace: "common"`. */
  readonly root: View<A, R, K>
  readonly rule: Options["rule"]
  #ofTenants: Lru<Owners.Owner, View<A, R, K>> | undefined

  constructor(entries: Entries.Entries<A, R>, encodeKey: (id: K) => EncodedKey<K>, options: Options) {
    this.entries = entries
    this.encodeKey = encodeKey
    this.options = options
    this.rule = options.rule
    this.root = this.#make(options.rule === "common" ? Owners.everybody : Owners.nobody)
  }

  /** Whether a caller without a namespace may have forgotten it, since tenants have used the store. */
  expectsNamespace(context: ClientContext): boolean {
    const { lacksNamespaceRule, name } = this.entries
    if (lacksNamespaceRule !== true) return false
    return this.#ofTenants !== undefined || StoreUse.of(context, name.text).isLoadedByTenants
  }

  /** The view of a caller who works for this owner. It throws if the store demands a namespace, and there is none. */
  of(owner: Owners.Owner): View<A, R, K> {
    if (owner === Owners.nobody && this.rule === "required") {
      throw illegal(
        `the store ${shown(this.entries.name.text)} demands a namespace: use it inside GhostDB.withNamespace`
      )
    }
    if (owner === Owners.nobody || this.rule === "common") return this.root
    this.#ofTenants ??= new Lru(maxViews)
    const known = this.#ofTenants.use(owner)
    if (known !== undefined) return known
    const view = this.#make(owner)
    this.#ofTenants.set(owner, view)
    return view
  }

  /** Whether it is unknown which entries a caller of this owner means. Such a caller must not use the cache. */
  isAmbiguous(owner: Owners.Owner): boolean {
    return owner === Owners.everybody && this.rule !== "common"
  }

  #make(owner: Owners.Owner): View<A, R, K> {
    const { clearable } = this.options
    const isTenant = Owners.isTenant(owner)
    const entries = {
      ...this.entries,
      owner,
      // Unless the store has the option `namespace` or caches a query, a write of a key outside any namespace, as by a
      // background job, is meant for each tenant's entry of that key too.
      followsOutside: isTenant && Entries.outsideWritesReachTenants(this.entries),
      settings: Settings.ofOwner(this.entries.settings, owner),
      // A tenant's entry depends on the store's clear key both in its namespace and outside any. So a `clear` outside
      // any namespace ends the entries of all tenants, as an `expireTags` does.
      tagKeys: isTenant
        ? Entries.tagKeysWith(this.entries.format, Owners.recorded(owner, clearable))
        : this.entries.tagKeys
    }
    const encodeInNamespace = (original: K) => {
      const { id, key } = this.encodeKey(original)
      return { key: Owners.keyOf(owner, key), id }
    }
    const [clearKey] = clearable.map((prefix) => ReservedKeys.prefix(Owners.keyOf(owner, prefix)))
    return { entries, encodeKey: isTenant ? encodeInNamespace : this.encodeKey, clearKey }
  }
}
