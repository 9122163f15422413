/**
 * What a node does for others while clients cannot reach them.
 *
 * A client names the absent owners of a key, each with the number of its returns that it knows of: `10.0.0.1:7991 0`. Their entries are
 * kept apart, under keys that no later absence uses. Once a client has found an owner again, the node serves nobody for that absence
 * any more: whoever has not noticed the return is told. So no key is served in two places, and the owner learns which of its keys were
 * written meanwhile.
 */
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

/** How long a client has to tell an owner what was written, before another one does. */
const lease = 2000

const keyPrefix = "\u0001absent:"

/** The keys written for an owner, each with its place on this node. */
type Written = Map<string, string>

interface Owner {
  returns: number
  /** When the first request of its current absence came; undefined without one. */
  since: number | undefined
  written: Written
  characters: number
  /** Whether more keys were written than these. */
  isIncomplete: boolean
  /** What a client is telling the owner. */
  lent: Lent | undefined
}

interface Lent extends Pick<Owner, "written" | "characters" | "isIncomplete"> {
  readonly id: number
  readonly until: number
}

/** A request for a key of absent owners. */
export interface StandIn {
  /** Where its entry is on this node. */
  readonly key: string
  /** Since when the node stands in for all of them, in milliseconds since the epoch. */
  readonly since: number
}

/** What an owner that is back has to know. */
export interface Takeover {
  /** Of this return, from the first one. */
  readonly returns: number
  readonly id: number
  readonly written: ReadonlyMap<string, string>
  readonly isIncomplete: boolean
}

export class Absences {
  /** Distinguishes its runs, and the times between its own absences. */
  #id = crypto.randomUUID().slice(0, 8)
  readonly #owners = new Lru<string, Owner>(maxOwners)
  #lent = 0
  #unchecked = 0

  /** The key whose place on this node this is; undefined if it served an absence that is over. */
  keyOf(place: string): string | undefined {
    if (!place.startsWith(keyPrefix)) return place
    const [own = "", absent = ""] = place.slice(keyPrefix.length).split("|", 2)
    const isCurrent =
      own === this.#id && absent.split(",", maxNamed).every((one) => this.#owner(read(one)[0]).returns <= read(one)[1])
    return isCurrent ? place.slice(`${keyPrefix}${own}|${absent}|`.length) : undefined
  }

  /** The place of a key; or an owner that is back, with the number of its returns. */
  serve(absent: string, key: string, now: number): StandIn | string {
    let since = Number.NEGATIVE_INFINITY
    for (const one of absent.split(",", maxNamed)) {
      const [address, returns] = read(one)
      const owner = this.#owner(address)
      if (owner.returns > returns) return `${address} ${owner.returns}`
      owner.since ??= now
      since = Math.max(since, owner.since)
    }
    return { key: `${keyPrefix}${this.#id}|${absent}|${key}`, since }
  }

  /** A key was written in its place, of which the first of the owners must know when it is back. */
  wrote(absent: string, key: string, place: string): void {
    const owner = this.#owner(read(absent.split(",", 1)[0] ?? "")[0])
    if (owner.isIncomplete) return
    if (!owner.written.has(key)) owner.characters += key.length + place.length
    owner.written.set(key, place)
    if (owner.written.size > maxKeys || owner.characters > maxCharacters) forget(owner)
    this.#unchecked += key.length + place.length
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
  wroteAll(absent: string): void {
    for (const one of absent.split(",", maxNamed)) forget(this.#owner(read(one)[0]))
  }

  /** An owner is back. Returns what it has to know; undefined while another client is telling it. */
  returned(address: string, now: number): Takeover | undefined {
    const owner = this.#owner(address)
    // Also without a request yet: the first one may come from a client that has not noticed the return.
    const returns = ++owner.returns
    owner.since = undefined
    const { lent } = owner
    if (lent !== undefined) {
      if (now < lent.until) return undefined
      for (const [key, place] of lent.written) if (!owner.written.has(key)) owner.written.set(key, place)
      owner.characters += lent.characters
      owner.isIncomplete ||= lent.isIncomplete
    }
    const { characters, isIncomplete, written } = owner
    const id = ++this.#lent
    owner.lent =
      written.size === 0 && !isIncomplete ? undefined : { id, until: now + lease, written, characters, isIncomplete }
    owner.written = new Map()
    owner.characters = 0
    owner.isIncomplete = false
    return { returns, id, written, isIncomplete }
  }

  /** The owner knows. */
  told(address: string, id: number): void {
    const owner = this.#owner(address)
    if (owner.lent?.id === id) owner.lent = undefined
  }

  /** Clients could not reach this node: what it has kept for others may be old. */
  wasAway(): void {
    this.#id = crypto.randomUUID().slice(0, 8)
    for (const [, owner] of this.#owners) owner.since = undefined
  }

  /** Whether it knows nothing that an owner has to know. */
  get isIdle(): boolean {
    for (const [, { isIncomplete, lent, written }] of this.#owners) {
      if (isIncomplete || lent !== undefined || written.size > 0) return false
    }
    return true
  }

  #owner(named: string): Owner {
    const address = named.slice(0, maxAddressLength)
    let owner = this.#owners.use(address)
    if (owner === undefined) {
      owner = {
        returns: 0,
        since: undefined,
        written: new Map(),
        characters: 0,
        isIncomplete: false,
        lent: undefined
      }
      // A copy: a slice would keep all of its request in memory.
      this.#owners.set(structuredClone(address), owner)
    }
    return owner
  }
}

const forget = (owner: Owner | Lent): void => {
  owner.isIncomplete = true
  owner.written.clear()
  owner.characters = 0
}

const read = (one: string): readonly [address: string, returns: number] => {
  const at = one.lastIndexOf(" ")
  return [one.slice(0, at), Number(one.slice(at + 1))]
}
