/**
 * COMPAT(0.2.0, data): Expiring a tag writes a small entry, its version. A tag may have no version because it was never
 * expired, or because the node has lost its version. An epoch tells the two apart: it is a name for the missing
 * version, which the node changes after each possible loss. Entries of releases up to 0.2.0 have recorded it, and are
 * valid for as long as it stays the same.
 *
 * Clients read the epoch from the reply to a miss, and copy it into the id of a tag's first version. They tell versions
 * apart by another member, `token`.
 */
import { Lru } from "../../core/runtime/Lru.ts"
import type { KeyHash } from "./KeyHash.ts"

/** Losses are counted for this many groups of tags. */
const groups = 65_536

/** The most missing tag versions whose epochs a node keeps unchanged when other tags' versions are lost (`#pinned`). */
const maxPinned = 100_000

const randomName = (): string => crypto.randomUUID().slice(0, 8)

export class Epochs {
  private readonly hash: KeyHash
  /** What all epochs begin with. It changes when any tag version may have been lost, as in a flush or a crash. */
  #name: string
  /** For each group of tags, how many versions were lost since `#name` was chosen. */
  #losses: Uint32Array | undefined
  /**
   * For each missing tag version that was read lately, by its hash: its group's count of losses when it was first read.
   * The tag keeps that count until its own version is lost, so that losses of other tags invalidate nothing.
   */
  readonly #pinned = new Lru<number, number>(maxPinned)

  constructor(hash: KeyHash, name = randomName()) {
    this.hash = hash
    this.#name = name
  }

  /** The prefix of all epochs, which the node may keep after a restart. It is undefined if a tag version was lost. */
  get saved(): string | undefined {
    return this.#losses === undefined ? this.#name : undefined
  }

  /** The epoch of a missing tag version. A client that gets it twice knows that the tag was not expired in between. */
  of(key: string): string {
    const hash = this.hash.ofText(key)
    let count = this.#pinned.use(hash)
    if (count === undefined) {
      count = this.#losses?.[hash & (groups - 1)] ?? 0
      this.#pinned.set(hash, count)
    }
    return `${this.#name}${count || ""}`
  }

  lost(hash: number): void {
    const group = hash & (groups - 1)
    this.#pinned.delete(hash)
    this.#losses ??= new Uint32Array(groups)
    this.#losses[group] = (this.#losses[group] ?? 0) + 1
  }

  renew(): void {
    this.#name = randomName()
    this.#losses = undefined
    this.#pinned.clear()
  }
}
