/**
 * While a key's node (its owner) is unreachable, a fallback node takes the writes. This file holds that node's
 * **hints**: for each owner, the keys that were written here in its place, which the owner must drop when it returns. A
 * client leases the hints, passes them on, and confirms that. Only then does the node forget them.
 */
import * as Iterable from "effect/Iterable"
import { maxAddressLength } from "../../core/model/FallbackFields.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { maxOwners } from "./FallbackTerms.ts"
import { maxCharacters, sizeOf, WrittenKeys } from "./WrittenKeys.ts"

/**
 * The most characters that the hints of all owners may take together. It is checked each time that `checkInterval`
 * characters have been added.
 */
const maxTotalCharacters = 1.5 * maxCharacters
const checkInterval = maxCharacters / 8

/**
 * How many milliseconds a client has to deliver hints of this size to their owner, before another client may lease
 * them. If the first client fails or ends, the owner is not used for that long. If two clients deliver the same hints,
 * the only harm is that the owner drops those keys again.
 */
const leaseTime = (characters: number): number => 200 + (2000 * characters) / maxCharacters

/** How often the node asks a client to pass an owner's hints on, in milliseconds. */
const reminderInterval = 500

export interface Lease {
  readonly id: number
  readonly keys: WrittenKeys
}

interface OwnersHints {
  /** The keys that no client has collected. */
  pending: WrittenKeys
  leased: (Lease & { readonly until: number }) | undefined
}

/** The unconfirmed hints of each owner, as a snapshot holds them. `null` stands for all keys. */
export type SavedHints = ReadonlyArray<readonly [owner: string, keys: ReadonlyArray<string> | null]>

export class HintStore {
  readonly #byOwner = new Lru<string, OwnersHints>(maxOwners)
  /** The owners with unconfirmed hints, in the order in which clients are reminded of them. */
  readonly #unconfirmed = new Set<string>()
  #remindAt = 0
  #lastId = 0
  #addedSinceCheck = 0

  /**
   * Without a key, all keys of the owner count as written. `writtenAt` is by the monotonic clock, and is passed on with
   * the hint. `now` only schedules the reminders.
   */
  add(owner: string, key: string | undefined, now: number, writtenAt: number): void {
    if (this.#unconfirmed.size === 0) this.#remindAt = now + reminderInterval
    if (!this.#unconfirmed.has(owner) && this.#unconfirmed.size < maxOwners)
      this.#unconfirmed.add(structuredClone(owner))
    const { pending } = this.#hintsOf(owner)
    if (key === undefined) pending.addEveryKey()
    else pending.add(key, writtenAt)
    this.#addedSinceCheck += sizeOf(key ?? "")
    if (this.#addedSinceCheck > checkInterval) this.#makeRoom()
  }

  /** Returns undefined while another client holds the lease. */
  lease(owner: string, now: number): Lease | undefined {
    const hints = this.#hintsOf(owner)
    const { leased, pending: keys } = hints
    if (leased !== undefined && now < leased.until) return undefined
    // The earlier client may only be slow. If nothing was written since, the id stays, so that its confirmation counts.
    const id = leased !== undefined && keys.isEmpty ? leased.id : ++this.#lastId
    if (leased !== undefined) keys.addAll(leased.keys)
    hints.leased = keys.isEmpty ? undefined : { id, until: now + leaseTime(keys.size), keys }
    hints.pending = new WrittenKeys()
    return { id, keys }
  }

  /** Forgets the hints of the lease with this id, because the owner has received them. */
  confirm(owner: string, id: number): void {
    const hints = this.#hintsOf(owner)
    if (hints.leased?.id !== id) return
    hints.leased = undefined
    if (hints.pending.isEmpty) this.#unconfirmed.delete(owner)
  }

  /** Returns an owner with unconfirmed hints, if it is time to remind a client. The owners take turns. */
  takeReminder(now: number): string | undefined {
    if (this.#unconfirmed.size === 0 || now < this.#remindAt) return undefined
    this.#remindAt = now + reminderInterval / Math.min(this.#unconfirmed.size, 10)
    const [owner = ""] = this.#unconfirmed
    this.#unconfirmed.delete(owner)
    this.#unconfirmed.add(owner)
    return owner
  }

  owners(limit: number): ReadonlyArray<string> {
    return this.#unconfirmed.size === 0 ? [] : Array.from(Iterable.take(this.#unconfirmed, limit))
  }

  get saved(): SavedHints {
    return Array.from(this.#unconfirmed, (owner) => {
      const lists = listsOf(this.#hintsOf(owner))
      // Keys that were too many to list are in a Bloom `filter`, or `listed` is null. Both are saved as "all keys".
      const isListed = lists.every(({ filter, listed }) => listed !== null && filter === undefined)
      return [owner, isListed ? lists.flatMap(({ listed }) => [...(listed?.keys() ?? [])]) : null]
    })
  }

  /** A snapshot lacks the times of the writes, so they all count as made at `writtenAt`. */
  restore(saved: SavedHints, now: number, writtenAt: number): void {
    for (const [owner, keys] of saved) for (const key of keys ?? [undefined]) this.add(owner, key, now, writtenAt)
  }

  /**
   * Shrinks the hints if together they are too large. First the long lists become Bloom filters. If that is not enough,
   * lists are replaced by "all keys", the oldest first.
   */
  #makeRoom(): void {
    this.#addedSinceCheck = 0
    const lists = [...this.#byOwner].flatMap(([, hints]) => listsOf(hints))
    let excess = lists.reduce((sum, { size }) => sum + size, -maxTotalCharacters)
    for (const shrink of ["compact", "addEveryKey"] as const) {
      for (const keys of lists) {
        if (excess <= 0) return
        const before = keys.size
        keys[shrink]()
        excess -= before - keys.size
      }
    }
  }

  #hintsOf(rawAddress: string): OwnersHints {
    const owner = rawAddress.slice(0, maxAddressLength)
    let hints = this.#byOwner.use(owner)
    if (hints === undefined) {
      hints = { pending: new WrittenKeys(), leased: undefined }
      // The address is copied, since a slice would keep all of its request in memory.
      this.#byOwner.set(structuredClone(owner), hints)
    }
    return hints
  }
}

const listsOf = ({ leased, pending }: OwnersHints): ReadonlyArray<WrittenKeys> =>
  leased === undefined ? [pending] : [leased.keys, pending]
