/**
 * What a node does for others while clients cannot reach them.
 *
 * The time between two returns of an owner is a term. A client names the absent owners of a key, each with the term
 * that it knows of: `10.0.0.1:7991 0`. Their entries are kept apart, under keys that no later term uses. Once a client
 * has found an owner again, the node serves nobody for that term: whoever has not noticed the return is told. So no
 * key is served in two places, and the owner learns which of its keys were written meanwhile.
 */
import * as Iterable from "effect/Iterable"
import { Lru } from "../../runtime/Lru.js"

/** The most owners that it remembers. */
const maxOwners = 10_000

/** How many owners of one request it reads, and how much of an address. */
const maxNamed = 1024
const maxAddressLength = 300

/** The keys written for an owner; beyond these limits, all of them count as written. */
const maxKeys = 100_000
const maxCharacters = 4 * 1024 * 1024

/** The limit for all owners together, which is checked whenever so many characters were added. */
const maxOfAll = 1.5 * maxCharacters
const checkedAfter = maxCharacters / 8

/**
 * How long a client has to tell an owner what was written, before another one does. If it fails or ends, the owner is
 * not used for that long; if two tell it, the owner only drops those keys again.
 */
const leaseFor = (characters: number): number => 200 + (2000 * characters) / maxCharacters

/** How often it asks a client to tell an owner what was written: the writer may have ended, or be cut off. */
const reminderInterval = 500

/** Begins the keys of all that a node keeps for others. As a key that was written, it stands for all of them. */
export const keptForOthers = "\u0001absent:"

/** The keys written for an owner. */
interface Keys {
  /** `null` for all. */
  written: Set<string> | null
  characters: number
}

interface Owner extends Keys {
  /** About when the term began, in milliseconds since the epoch. */
  term: number
  /** When the first request of this term came; undefined without one. */
  since: number | undefined
  /** What a client is telling the owner. */
  lent: (Keys & { readonly id: number; readonly until: number }) | undefined
}

/** A request for a key of absent owners. */
export interface StandIn {
  /** Where its entry is on this node. */
  readonly key: string
  /** Since when the node stands in for all of them, in milliseconds since the epoch. */
  readonly since: number
  /** Their terms, in one word. */
  readonly terms: string
}

/** What an owner has to know. */
export interface Takeover {
  readonly id: number
  readonly written: ReadonlySet<string> | null
}

export class Absences {
  readonly #owners = new Lru<string, Owner>(maxOwners)
  /** The owners that have something to be told, in the order in which clients are reminded of them. */
  readonly #owed = new Set<string>()
  #remindAt = 0
  /** The term of an owner that has not returned since this node did. */
  #firstTerm = 0
  #lastTerm = 0
  #lent = 0
  #unchecked = 0

  /** The key whose place on this node this is; undefined if it served a term that is over. */
  keyOf(place: string): string | undefined {
    if (!place.startsWith(keptForOthers)) return place
    const [absent = ""] = place.slice(keptForOthers.length).split("|", 1)
    const isCurrent = read(absent).every(([address, term]) => this.#owner(address).term === term)
    return isCurrent ? place.slice(`${keptForOthers}${absent}|`.length) : undefined
  }

  /** The place of a key; or an owner that has returned, with its term and the age of that in milliseconds. */
  serve(absent: string, key: string, now: number): StandIn | string {
    let since = -Infinity
    let terms = ""
    for (const [address, term] of read(absent)) {
      const owner = this.#owner(address)
      if (owner.term !== term) return `${address} ${owner.term} ${now - owner.term}`
      owner.since ??= now
      since = Math.max(since, owner.since)
      terms += `.${term.toString(36)}`
    }
    return { key: `${keptForOthers}${absent}|${key}`, since, terms }
  }

  /** A key of the first owner was written. The others may have stood in for it. */
  wrote(absent: string, key: string, now: number): void {
    for (const [at, [address]] of read(absent).entries()) add(this.#owing(address, now), at === 0 ? key : keptForOthers)
    this.#unchecked += sizeOf(key)
    if (this.#unchecked > checkedAfter) this.#makeRoom()
  }

  /** Forgets the keys of the owners that were named longest ago, if all together are too many. */
  #makeRoom(): void {
    this.#unchecked = 0
    let characters = 0
    for (const [, owner] of [...this.#owners].reverse()) {
      for (const keys of owner.lent === undefined ? [owner] : [owner, owner.lent]) {
        if (characters + keys.characters > maxOfAll) forget(keys)
        characters += keys.characters
      }
    }
  }

  /** All keys of these owners were written. */
  wroteAll(absent: string, now: number): void {
    for (const [address] of read(absent)) forget(this.#owing(address, now))
  }

  /** An owner is back. Returns its next term. */
  returned(address: string, now: number): number {
    const owner = this.#owner(address)
    // Also without a request yet: the first one may come from a client that has not noticed the return.
    owner.term = this.#nextTerm(now)
    owner.since = undefined
    return owner.term
  }

  /** What an owner has to know; undefined while another client is telling it. */
  lend(address: string, now: number): Takeover | undefined {
    const owner = this.#owner(address)
    const { lent } = owner
    if (lent !== undefined && now < lent.until) return undefined
    // The first client may only be slow: if it has all, its word still counts.
    const id = lent !== undefined && owner.written?.size === 0 ? lent.id : ++this.#lent
    if (lent !== undefined) {
      if (lent.written === null) forget(owner)
      else for (const key of lent.written) add(owner, key)
    }
    const { characters, written } = owner
    owner.lent = written?.size === 0 ? undefined : { id, until: now + leaseFor(characters), written, characters }
    owner.written = new Set()
    owner.characters = 0
    return { id, written }
  }

  /** The owner knows. */
  told(address: string, id: number): void {
    const owner = this.#owner(address)
    if (owner.lent?.id !== id) return
    owner.lent = undefined
    if (owner.written?.size === 0) this.#owed.delete(address)
  }

  /** An owner that has something to be told, if it is time to remind a client. */
  reminder(now: number): string | undefined {
    if (this.isIdle || now < this.#remindAt) return undefined
    this.#remindAt = now + reminderInterval / Math.min(this.#owed.size, 10)
    const [address = ""] = this.#owed
    this.#owed.delete(address)
    this.#owed.add(address)
    return address
  }

  /** Clients could not reach this node: it may have missed returns, and what it has kept for others may be old. */
  wasAway(now: number): void {
    this.#firstTerm = this.#nextTerm(now)
    for (const [, owner] of this.#owners) {
      owner.term = this.#firstTerm
      owner.since = undefined
    }
  }

  /** Owners that have something to be told: at most so many, since each near cache is sent them again and again. */
  owed(most: number): ReadonlyArray<string> {
    return Array.from(Iterable.take(this.#owed, most))
  }

  /** Whether it knows nothing that an owner has to know. */
  get isIdle(): boolean {
    return this.#owed.size === 0
  }

  #nextTerm(now: number): number {
    this.#lastTerm = Math.max(this.#lastTerm + 1, Math.floor(now))
    return this.#lastTerm
  }

  #owing(address: string, now: number): Owner {
    if (this.isIdle) this.#remindAt = now + reminderInterval
    if (!this.#owed.has(address) && this.#owed.size < maxOwners) this.#owed.add(structuredClone(address))
    return this.#owner(address)
  }

  #owner(named: string): Owner {
    const address = named.slice(0, maxAddressLength)
    let owner = this.#owners.use(address)
    if (owner === undefined) {
      owner = { term: this.#firstTerm, since: undefined, written: new Set(), characters: 0, lent: undefined }
      // A copy: a slice would keep all of its request in memory.
      this.#owners.set(structuredClone(address), owner)
    }
    return owner
  }
}

/** With what its place in a set takes. */
const sizeOf = (key: string): number => key.length + 32

const forget = (keys: Keys): void => {
  keys.written = null
  keys.characters = 0
}

const add = (owner: Owner, key: string): void => {
  if (owner.written === null || owner.written.has(key)) return
  owner.characters += sizeOf(key)
  if (owner.written.add(key).size > maxKeys || owner.characters > maxCharacters) forget(owner)
}

const read = (absent: string): ReadonlyArray<readonly [address: string, term: number]> =>
  absent.split(",", maxNamed).map((one) => {
    const at = one.lastIndexOf(" ")
    return [one.slice(0, at).slice(0, maxAddressLength), Number(one.slice(at + 1))]
  })
