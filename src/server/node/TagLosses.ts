/**
 * Remembers when a node may have lost a **tag version**, the small entry that expiring a tag writes. A load whose tags
 * depend on its value can read their versions only after it has run, and must not take a lost version for a tag that
 * was never expired:
 *
 * 1. A load begins at the time 100.
 * 2. Its tag is expired at 110, and the node evicts the new version. It records the loss of an expiry from 110.
 * 3. The load misses the version, and is told that there has been no loss since 111. That is later than its start, so
 *    it knows that the tag may have been expired while it ran.
 */
import { Epochs } from "./EpochsCompat.ts"
import type { KeyHash } from "./KeyHash.ts"
import { isTagVersion } from "./StoredTagVersions.ts"

/** Tags are put into this many groups by their hashes, so that a loss leaves the loads of most other tags valid. */
const groups = 65_536

/**
 * Times are in milliseconds since 1970. A `key` is as clients name it. A `storedKey` is the same key on this node,
 * where it has a prefix if the entry is held for an unreachable node.
 */
export class TagLosses {
  private readonly hash: KeyHash
  private readonly onChange: () => void
  /**
   * COMPAT(0.2.0, data): A name for each missing version, which changes with each possible loss. Entries of that
   * release have recorded such a name, and are valid while it stays the same.
   */
  readonly epochs: Epochs
  /** The time from which the node knows of all versions of its own tags, except for the losses in `#lostInGroup`. */
  #knownSince: number
  /** The time up to which any version may be lost, even one that is held for another node. */
  #allLostUpTo = -Infinity
  /** For each group of tags, the time of the latest invalidation that was lost with an individual version. */
  #lostInGroup: Float64Array | undefined
  /** The latest time in `#lostInGroup`. */
  #lostInAny = -Infinity

  /**
   * `onChange` is called before a tag version is written or lost. The node notes that on disk, so that after a crash it
   * knows that its snapshot's versions may be outdated.
   */
  constructor(
    hash: KeyHash,
    { epoch, since }: { readonly since: number; readonly epoch?: string | undefined },
    onChange: () => void
  ) {
    this.hash = hash
    this.onChange = onChange
    this.#knownSince = since
    this.epochs = new Epochs(hash, epoch)
  }

  /** The state to save for the node's next run. */
  get saved(): { readonly since: number; readonly epoch: string | undefined } {
    return { since: Math.max(this.#knownSince, this.#lostInAny + 1), epoch: this.epochs.saved }
  }

  /**
   * The time since which the node has lost no version of the tag at `storedKey`, or of any tag if that is not given. A
   * node that stands in for an unreachable one passes the time at which it began to do so as `knownSince`.
   */
  noLossSince(knownSince = this.#knownSince, storedKey?: string): number {
    const lostAt =
      storedKey === undefined ? this.#lostInAny : this.#lostInGroup?.[this.hash.ofText(storedKey) & (groups - 1)]
    return Math.max(knownSince, this.#allLostUpTo + 1, (lostAt ?? -Infinity) + 1)
  }

  /** Records that a key is about to be written, if it is that of a tag version. */
  written(key: string): void {
    if (isTagVersion(key)) this.onChange()
  }

  /**
   * If `key` is that of a tag version, records that the node has stopped serving the version. A new version follows, so
   * no time of loss is recorded.
   */
  removed(key: string, storedKey = key): void {
    if (!isTagVersion(key)) return
    this.epochs.lost(this.hash.ofText(storedKey))
    this.onChange()
  }

  /** Records the loss of a tag version, which had invalidated the values that were loaded until `at`. */
  lost(storedKey: string, at: number): void {
    const hash = this.hash.ofText(storedKey)
    const group = hash & (groups - 1)
    this.epochs.lost(hash)
    this.#lostInGroup ??= new Float64Array(groups).fill(-Infinity)
    this.#lostInGroup[group] = Math.max(this.#lostInGroup[group] ?? at, at)
    this.#lostInAny = Math.max(this.#lostInAny, at)
    this.onChange()
  }

  /** Records that the node may have lost any version that was made up to `at`. */
  allLostUpTo(at: number): void {
    this.#knownSince = Math.max(this.#knownSince, at + 1)
    this.#allLostUpTo = Math.max(this.#allLostUpTo, at)
  }

  /** Records a restart without entries. The node knows nothing from before `at`. */
  restarted(at: number): void {
    this.#knownSince = at
    this.epochs.renew()
  }
}
