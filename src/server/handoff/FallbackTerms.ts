/**
 * A fallback node serves the keys of nodes that clients cannot reach, their absent owners. This file decides where it
 * keeps those entries, and for how long it trusts them.
 *
 * The time between two returns of an owner is a term. A request names the term that its client knows. After a return,
 * the node refuses requests for the old term, and redirects the clients that send them. So no key is served in two
 * places.
 *
 * The entries of a term lie in a namespace, a number that is part of their keys: `user:7` of the owner `10.0.0.1:7991`
 * is stored as `\u0001absent:10.0.0.1:7991 NAMESPACE|user:7`. To discard them, the node switches to another namespace,
 * and leaves the old entries to eviction. It also switches within a term, if the owner may have served in between. That
 * can happen because a term outlasts its outage if all clients that saw the outage exit before the owner is back.
 */
import {
  type Absent,
  decodeAbsent,
  encodeAbsent,
  maxAddressLength,
  type Redirect,
  type Sighting
} from "../../core/model/FallbackFields.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { type Link, Witnesses } from "./Witnesses.ts"

/** The prefix of the keys of all entries that are held for other owners. */
export const fallbackPrefix = "\u0001absent:"

/** As a written key or a hint, the prefix alone stands for all those entries. */
export const allFallbackKeys = fallbackPrefix

export const maxOwners = 10_000

/**
 * The most characters that the key prefixes in use may take, one prefix for each combination of absent owners. Beyond
 * this limit, all entries for other owners are given up.
 */
const maxPrefixCharacters = 1024 * 1024

/** The size of a prefix in characters, with an allowance for its slot in the set. */
const sizeOf = (prefix: string): number => prefix.length + 32

interface Owner {
  /** The id of the owner's current term: about when it began, in milliseconds since the epoch. */
  term: number
  namespace: number
  /** When the first request in this namespace came; undefined without one. */
  since: number | undefined
  /** When the latest request came. */
  usedAt: number
  /** Whether the owner was only silent at the first request, as opposed to refusing connections. */
  wasSilent: boolean
  /** Whether a client has reached the owner since the first request. */
  wasReached: boolean
  /** The connections of the clients that still cannot reach the owner. */
  readonly witnesses: Witnesses
}

/** Where this node stores an entry that it holds for unreachable owners. */
export interface FallbackKey {
  readonly _tag: "FallbackKey"
  /** The entry's key on this node. */
  readonly key: string
  /** Since when the node has stood in for all of the key's unreachable owners, in milliseconds since the epoch. */
  readonly since: number
  /**
   * The namespaces of the absent owners, joined into one word. Some misses carry it, so that clients notice a switch.
   */
  readonly name: string
}

/**
 * Whether an absent owner may have taken writes since this node stored entries in its place, which would make them
 * outdated. `seen` is what the requesting client has seen of the owner. A new client has seen next to nothing, so the
 * node also goes by the `witnesses`. The answer is yes in three cases, in the order of the code:
 *
 * - The client has heard from the owner since this node's first request for that owner.
 * - The owner refuses connections now, but was only silent at first, and a client has reached it or no witness remains.
 * - The owner is silent, no witness remains, and this client lost it only after this node's latest request.
 */
const mayHaveServed = (owner: Owner, seen: Sighting, now: number): boolean => {
  const { wasSilent, since, usedAt, wasReached, witnesses } = owner
  if (since === undefined) return false
  if (now - seen.sinceHeard > since) return true
  if (seen.isDown) return wasSilent && (wasReached || !witnesses.remain(now))
  return now - seen.sinceLost > usedAt && !witnesses.remain(now)
}

export class Terms {
  private readonly onDiscard: () => void
  readonly #owners = new Lru<string, Owner>(maxOwners)
  /** The prefixes of the keys that are in use: `fallbackPrefix`, each owner with its namespace, and a bar. */
  readonly #prefixes = new Set<string>()
  #prefixCharacters = 0
  /** The term of each owner that has not returned since `endAll` last ran, which it does when this node returns. */
  #firstTerm = 0
  #lastTerm = 0

  /** `onDiscard` is called when the entries held for an owner are discarded although no return has ended its term. */
  constructor(onDiscard: () => void) {
    this.onDiscard = onDiscard
  }

  get mayHoldEntries(): boolean {
    return this.#prefixes.size > 0
  }

  /**
   * Gives the key under which this node stores `key` for its absent owners, or a redirect if the request names an old
   * term. `seen` has what the client has seen of each owner, and `link` is its connection, which becomes a witness.
   */
  fallbackKeyOf(
    key: string,
    absent: ReadonlyArray<Absent>,
    seen: ReadonlyArray<Sighting>,
    now: number,
    link: Link | undefined
  ): FallbackKey | Redirect {
    const owners: Array<readonly [address: string, owner: Owner]> = []
    for (const { owner: address, term } of absent) {
      const owner = this.#owner(address)
      if (owner.term !== term) return { _tag: "NewTerm", owner: address, term: owner.term, age: now - owner.term }
      owners.push([address, owner])
    }
    if (this.#prefixCharacters > maxPrefixCharacters) {
      this.#discardEntries(
        Array.from(this.#owners, ([, owner]) => owner),
        now
      )
    }
    let since = -Infinity
    let name = ""
    for (const [at, [, owner]] of owners.entries()) {
      const sighting = seen[at]
      if (sighting !== undefined && mayHaveServed(owner, sighting, now)) this.#discardEntries([owner], now)
      if (owner.since === undefined) owner.wasSilent = sighting?.isDown === false
      owner.since ??= now
      owner.usedAt = now
      if (link !== undefined) owner.witnesses.add(link, now)
      since = Math.max(since, owner.since)
      name += `.${owner.namespace.toString(36)}`
    }
    const prefix = `${fallbackPrefix}${encodeAbsent(owners.map(([owner, { namespace }]) => ({ owner, term: namespace })))}|`
    if (!this.#prefixes.has(prefix)) {
      this.#prefixes.add(prefix)
      this.#prefixCharacters += sizeOf(prefix)
    }
    return { _tag: "FallbackKey", key: prefix + key, since, name }
  }

  /** Lists each prefixed key under which this node may hold `key` for absent owners, together with those owners. */
  storedKeysOf(key: string): ReadonlyArray<readonly [place: string, owners: ReadonlyArray<string>]> {
    return Array.from(this.#prefixes, (prefix) => [prefix + key, ownersIn(prefix).map(({ owner }) => owner)])
  }

  /**
   * Turns the key under which this node stores an entry into the key that clients use. Returns undefined if the entry
   * was held for another node under a prefix that is out of use.
   */
  keyOf(storedKey: string): string | undefined {
    if (!storedKey.startsWith(fallbackPrefix)) return storedKey
    const prefix = storedKey.slice(0, storedKey.indexOf("|") + 1)
    return this.#isCurrent(prefix) ? storedKey.slice(prefix.length) : undefined
  }

  /** Records that a client reaches an owner for which this node may still stand in. */
  reached(address: string): void {
    const owner = this.#owner(address)
    owner.wasReached = owner.since !== undefined
  }

  /** Ends the term of an owner that is back, and returns its next term. */
  returned(address: string, now: number): number {
    const owner = this.#owner(address)
    // The term ends even if it had no request: its first request may yet come from a client that has not noticed the
    // return.
    owner.term = this.#nextTerm(now)
    this.#switchNamespace([owner], owner.term)
    return owner.term
  }

  /** Ends the terms of all owners, also of those that no request has named yet. */
  endAll(now: number): void {
    this.#firstTerm = this.#nextTerm(now)
    const owners = Array.from(this.#owners, ([, owner]) => owner)
    for (const owner of owners) owner.term = this.#firstTerm
    this.#switchNamespace(owners, this.#firstTerm)
  }

  #discardEntries(owners: ReadonlyArray<Owner>, now: number): void {
    this.#switchNamespace(owners, this.#nextTerm(now))
    this.onDiscard()
  }

  #switchNamespace(owners: ReadonlyArray<Owner>, namespace: number): void {
    for (const owner of owners)
      Object.assign(owner, { namespace, since: undefined, wasReached: false, witnesses: new Witnesses() })
    for (const prefix of this.#prefixes) {
      if (!this.#isCurrent(prefix) && this.#prefixes.delete(prefix)) this.#prefixCharacters -= sizeOf(prefix)
    }
  }

  #isCurrent(prefix: string): boolean {
    return ownersIn(prefix).every(({ owner, term: namespace }) => this.#owner(owner).namespace === namespace)
  }

  #nextTerm(now: number): number {
    this.#lastTerm = Math.max(this.#lastTerm + 1, Math.floor(now))
    return this.#lastTerm
  }

  #owner(rawAddress: string): Owner {
    const address = rawAddress.slice(0, maxAddressLength)
    let owner = this.#owners.use(address)
    if (owner === undefined) {
      const term = this.#firstTerm
      owner = {
        term,
        namespace: term,
        since: undefined,
        usedAt: 0,
        wasSilent: false,
        wasReached: false,
        witnesses: new Witnesses()
      }
      // The address is copied, since a slice would keep all of its request in memory.
      this.#owners.set(structuredClone(address), owner)
    }
    return owner
  }
}

/**
 * A prefix has the format of a request's member `Absent`, but each `term` in it is the number of the owner's namespace.
 */
const ownersIn = (prefix: string): ReadonlyArray<Absent> => decodeAbsent(prefix.slice(fallbackPrefix.length, -1))
