/**
 * What a node does for others while clients cannot reach them.
 *
 * The time between two returns of an owner is a term. A client names the absent owners of a key, each with the term
 * that it knows of: `10.0.0.1:7991 0`. Their entries are kept apart, under keys that no later term uses. Once a client
 * has found an owner again, the node serves nobody for that term: whoever has not noticed the return is told. So no
 * key is served in two places, and the owner learns which of its keys were written meanwhile.
 *
 * A term outlives its outage if the clients that saw the outage end before the owner is back. So clients also say what
 * they have seen of the owner. If that shows that it may have served in between, the term's entries are given up: a new
 * epoch begins, of which clients need not know.
 */
import * as Iterable from "effect/Iterable"
import { Lru } from "../../runtime/Lru.js"
import { keptForOthers } from "./OwnKeys.js"
import { maxCharacters, sizeOf, WrittenKeys } from "./WrittenKeys.js"

/** The most owners that it remembers. */
const maxOwners = 10_000

/** How many owners of one request it reads, and how much of an address. */
const maxNamed = 1024
export const maxAddressLength = 300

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

/** The room for the combinations of absent owners that have entries here, in characters. Beyond it, all are given up. */
const maxPrefixCharacters = 1024 * 1024

interface Owner {
  /** About when the term began, in milliseconds since the epoch. */
  term: number
  /** Names the places of the entries. It changes with the term, and whenever the entries are given up. */
  epoch: number
  /** When the first request of this epoch came; undefined without one. */
  since: number | undefined
  /** When the last one came. */
  usedAt: number
  /** Whether the client that began this epoch had no proof that the owner's process had ended. */
  mayRun: boolean
  /** What the owner has to be told. */
  written: WrittenKeys
  /** What a client is telling the owner. */
  lent: (Takeover & { readonly until: number }) | undefined
}

/** A request for a key of absent owners. */
export interface StandIn {
  /** Where its entry is on this node. */
  readonly key: string
  /** Since when the node stands in for all of them, in milliseconds since the epoch. */
  readonly since: number
  /** Their epochs, in one word. */
  readonly terms: string
}

/** What an owner has to know. */
export interface Takeover {
  readonly id: number
  readonly written: WrittenKeys
}

/** The keys that each owner has still to be told, as a snapshot holds them; `null` if they are not all listed. */
export type Hints = ReadonlyArray<readonly [owner: string, keys: ReadonlyArray<string> | null]>

/** What a client has seen of an absent owner, in milliseconds since the epoch. */
interface Sighting {
  /** When it began its last command that the owner answered. */
  readonly heardAt: number
  /** A time from which it has certainly been unable to reach the owner. */
  readonly lostAt: number
  /** Whether the owner refuses connections. It is then taken to be down for everybody, so that its return will end the term. */
  readonly isDown: boolean
}

/**
 * Whether the owner may have taken writes since entries of its epoch were stored here. Unless it has refused
 * connections then and now, the entries are trusted only while one client's outage overlaps with the next one's.
 */
const mayHaveServed = ({ mayRun, since, usedAt }: Owner, { heardAt, isDown, lostAt }: Sighting): boolean =>
  since !== undefined && (heardAt > since || (isDown ? mayRun : lostAt > usedAt))

export class Absences {
  readonly #owners = new Lru<string, Owner>(maxOwners)
  /** The owners that have something to be told, in the order in which clients are reminded of them. */
  readonly #owed = new Set<string>()
  /** The beginnings of the places that are in use, each with its owners and their epochs. */
  readonly #prefixes = new Map<string, string>()
  #prefixCharacters = 0
  #remindAt = 0
  /** The term of an owner that has not returned since this node did. */
  #firstTerm = 0
  #lastTerm = 0
  #lent = 0
  #unchecked = 0

  /** `onGiveUp` is told when entries are given up without a new term. */
  constructor(private readonly onGiveUp: () => void = () => {}) {}

  /** The key whose place on this node this is; undefined if it served an epoch that is over. */
  keyOf(place: string): string | undefined {
    if (!place.startsWith(keptForOthers)) return place
    const [absent = ""] = place.slice(keptForOthers.length).split("|", 1)
    return this.#isCurrent(absent) ? place.slice(`${keptForOthers}${absent}|`.length) : undefined
  }

  #isCurrent(epochs: string): boolean {
    return read(epochs).every(([address, epoch]) => this.#owner(address).epoch === epoch)
  }

  /** Whether it may hold entries for others. */
  get isStandingIn(): boolean {
    return this.#prefixes.size > 0
  }

  /** Every place where this node may hold a key for others, with the owners for {@link wrote}. */
  placesOf(key: string): ReadonlyArray<readonly [place: string, absent: string]> {
    return Array.from(this.#prefixes, ([prefix, epochs]) => [prefix + key, epochs])
  }

  /** The place of a key; or an owner that has returned, with its term and the age of that in milliseconds. */
  serve(absent: string, seen: string | undefined, key: string, now: number): StandIn | string {
    const owners: Array<readonly [address: string, owner: Owner]> = []
    for (const [address, term] of read(absent)) {
      const owner = this.#owner(address)
      if (owner.term !== term) return `${address} ${owner.term} ${now - owner.term}`
      owners.push([address, owner])
    }
    if (this.#prefixCharacters > maxPrefixCharacters) {
      this.#giveUp(
        Array.from(this.#owners, ([, owner]) => owner),
        now
      )
    }
    const sightings = sightingsOf(seen, now)
    let since = -Infinity
    let terms = ""
    for (const [at, [, owner]] of owners.entries()) {
      const sighting = sightings[at]
      if (sighting !== undefined && mayHaveServed(owner, sighting)) this.#giveUp([owner], now)
      if (owner.since === undefined) owner.mayRun = sighting?.isDown === false
      owner.since ??= now
      owner.usedAt = now
      since = Math.max(since, owner.since)
      terms += `.${owner.epoch.toString(36)}`
    }
    const epochs = owners.map(([address, { epoch }]) => `${address} ${epoch}`).join(",")
    const prefix = `${keptForOthers}${epochs}|`
    if (!this.#prefixes.has(prefix)) {
      this.#prefixes.set(prefix, epochs)
      this.#prefixCharacters += sizeOf(prefix)
    }
    return { key: prefix + key, since, terms }
  }

  /** A key of the first owner was written. The others may have stood in for it. */
  wrote(absent: string, key: string, now: number): void {
    for (const [at, [address]] of read(absent).entries()) {
      this.#owing(address, now).add(at === 0 ? key : keptForOthers)
    }
    this.#unchecked += sizeOf(key)
    if (this.#unchecked > checkedAfter) this.#makeRoom()
  }

  /** If all lists together are too large, the long ones become filters. Only then are any given up, the oldest first. */
  #makeRoom(): void {
    this.#unchecked = 0
    const lists = [...this.#owners].flatMap(([, { lent, written }]) => (lent ? [lent.written, written] : [written]))
    let excess = lists.reduce((sum, { size }) => sum + size, -maxOfAll)
    for (const shrink of ["compact", "addEveryKey"] as const) {
      for (const keys of lists) {
        if (excess <= 0) return
        const before = keys.size
        keys[shrink]()
        excess -= before - keys.size
      }
    }
  }

  /** All keys of these owners were written. */
  wroteAll(absent: string, now: number): void {
    for (const [address] of read(absent)) this.#owing(address, now).addEveryKey()
  }

  /** An owner is back. Returns its next term. */
  returned(address: string, now: number): number {
    const owner = this.#owner(address)
    // The term ends even if it had no request: the first one may yet come from a client that has not noticed the return.
    owner.term = this.#nextTerm(now)
    this.#beginEpoch(owner, owner.term)
    this.#forgetPrefixes()
    return owner.term
  }

  #beginEpoch(owner: Owner, epoch: number): void {
    owner.epoch = epoch
    owner.since = undefined
  }

  #forgetPrefixes(): void {
    for (const [prefix, epochs] of this.#prefixes) {
      if (!this.#isCurrent(epochs) && this.#prefixes.delete(prefix)) this.#prefixCharacters -= sizeOf(prefix)
    }
  }

  #giveUp(owners: Iterable<Owner>, now: number): void {
    const epoch = this.#nextTerm(now)
    for (const owner of owners) this.#beginEpoch(owner, epoch)
    this.#forgetPrefixes()
    this.onGiveUp()
  }

  /** All that owners have not confirmed yet. */
  get hints(): Hints {
    return Array.from(this.#owed, (address) => {
      const { lent, written } = this.#owner(address)
      const lists = lent === undefined ? [written] : [written, lent.written]
      const isListed = lists.every(({ filter, listed }) => listed !== null && filter === undefined)
      return [address, isListed ? lists.flatMap(({ listed }) => [...(listed ?? [])]) : null]
    })
  }

  /** Takes over the {@link hints} of an earlier run. */
  restore(hints: Hints, now: number): void {
    for (const [address, keys] of hints) {
      const written = this.#owing(address, now)
      if (keys === null) written.addEveryKey()
      else for (const key of keys) written.add(key)
    }
  }

  /** Leases the list of an owner's written keys to a client. Returns undefined while another client holds the lease. */
  lend(address: string, now: number): Takeover | undefined {
    const owner = this.#owner(address)
    const { lent, written } = owner
    if (lent !== undefined && now < lent.until) return undefined
    // The earlier client may only be slow. If nothing was written since, the id stays, so that its confirmation counts.
    const id = lent !== undefined && written.isEmpty ? lent.id : ++this.#lent
    if (lent !== undefined) written.addAll(lent.written)
    owner.lent = written.isEmpty ? undefined : { id, until: now + leaseFor(written.size), written }
    owner.written = new WrittenKeys()
    return { id, written }
  }

  /** A client confirms that the owner has received the list with this id, so this node can forget it. */
  told(address: string, id: number): void {
    const owner = this.#owner(address)
    if (owner.lent?.id !== id) return
    owner.lent = undefined
    if (owner.written.isEmpty) this.#owed.delete(address)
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
      this.#beginEpoch(owner, owner.term)
    }
    this.#forgetPrefixes()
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

  /** The list of an owner that is about to be owed something. */
  #owing(address: string, now: number): WrittenKeys {
    if (this.isIdle) this.#remindAt = now + reminderInterval
    if (!this.#owed.has(address) && this.#owed.size < maxOwners) this.#owed.add(structuredClone(address))
    return this.#owner(address).written
  }

  #owner(named: string): Owner {
    const address = named.slice(0, maxAddressLength)
    let owner = this.#owners.use(address)
    if (owner === undefined) {
      owner = {
        term: this.#firstTerm,
        epoch: this.#firstTerm,
        since: undefined,
        usedAt: 0,
        mayRun: false,
        written: new WrittenKeys(),
        lent: undefined
      }
      // A copy: a slice would keep all of its request in memory.
      this.#owners.set(structuredClone(address), owner)
    }
    return owner
  }
}

/** Reads `<heard> <lost> <down>` for each owner: two ages in milliseconds, and 1 or 0. Earlier releases send none. */
const sightingsOf = (seen: string | undefined, now: number): ReadonlyArray<Sighting> =>
  (seen?.split(",", maxNamed) ?? []).map((one) => {
    const [heard, lost, down] = one.split(" ", 3)
    return { heardAt: now - Number(heard), lostAt: now - Number(lost), isDown: down === "1" }
  })

const read = (absent: string): ReadonlyArray<readonly [address: string, term: number]> =>
  absent.split(",", maxNamed).map((one) => {
    const at = one.lastIndexOf(" ")
    return [one.slice(0, at).slice(0, maxAddressLength), Number(one.slice(at + 1))]
  })
