/**
 * Expiring a tag writes a small entry, its version. This file remembers when a node may have lost such a version, as by
 * eviction or a crash. A load whose tags depend on its value can read their versions only after it has run. If a
 * version is missing, the node sends the time of the last possible loss with the miss, so that the load can tell
 * whether the tag may have been expired while it ran.
 */
import { Epochs } from "./EpochsCompat.ts"
import type { KeyHash } from "./KeyHash.ts"
import { isTagVersion } from "./StoredTagVersions.ts"

/** Tags are put into this many groups by their hashes, so that a loss leaves the loads of most other tags valid. */
const groups = 65_536

/** Times are in milliseconds since 1970. A `storedKey` is the key that a tag's version has on this node. */
export class TagLosses {
  private readonly hash: KeyHash
  private readonly onChange: () => void
  /**
   * COMPAT(0.2.0, data): A name for each missing version, which changes with each possible loss. Entries of that
   * release have recorded such a name, and are valid while it stays the same.
   */
  readonly epochs: Epochs
  /** The node has lost no tag version since this time, except for the individual losses recorded in `#lostInGroup`. */
  #since: number
  /**
   * The time up to which the node may have lost any tag's version. Unlike `#since`, it also binds a caller of {@link
   * since} that gives its own start time.
   */
  #lostAt = -Infinity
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
    this.#since = since
    this.epochs = new Epochs(hash, epoch)
  }

  /**
   * The state to save for the node's next run: since when it has lost no tag version, and the prefix of its epochs,
   * which are names for missing versions.
   */
  get saved(): { readonly since: number; readonly epoch: string | undefined } {
    return { since: Math.max(this.#since, this.#lostInAny + 1), epoch: this.epochs.saved }
  }

  /**
   * The time since which the node has lost no version of the tag at `storedKey`, or of any tag if that is not given.
   * The result is `from` or later. A caller gives `from` if the node knows the tag only since then, as when it has
   * begun to stand in for an unreachable node.
   */
  since(from = this.#since, storedKey?: string): number {
    const single =
      storedKey === undefined ? this.#lostInAny : this.#lostInGroup?.[this.hash.ofText(storedKey) & (groups - 1)]
    return Math.max(from, this.#lostAt + 1, (single ?? -Infinity) + 1)
  }

  /** Records that a key is about to be written, if it is that of a tag version. */
  written(key: string): void {
    if (isTagVersion(key)) this.onChange()
  }

  /**
   * If `key` is that of a tag version, records that the version was deleted or hidden. A new version follows, so the
   * time that {@link since} gives does not change.
   */
  removed(key: string, storedKey = key): void {
    if (isTagVersion(key)) this.lost(storedKey, -Infinity)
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

  /** Records that the node may have lost invalidations that were made up to `at`. */
  lostUpTo(at: number): void {
    this.#since = Math.max(this.#since, at + 1)
    this.#lostAt = Math.max(this.#lostAt, at)
  }

  /** Records that all tag versions are gone. After a restart, the node knows nothing before `since`. */
  renew(since = this.#since): void {
    this.#since = since
    this.epochs.renew()
  }
}
