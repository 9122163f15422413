/**
 * Removes a key's version whenever the key is written. The version is a small entry beside the key, which a client
 * creates when it makes another cached value from that key. Once it is gone, such values are misses.
 */
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import type { Fences } from "./Fences.ts"
import type { RecentWrites } from "./RecentWrites.ts"
import { isTagVersion } from "./StoredTagVersions.ts"

export class KeyVersions {
  readonly #fences: Fences
  readonly #writes: RecentWrites
  /**
   * True once a client has asked for a key's version. From then on, even the removal of a missing version is recorded
   * as a write, since a near cache may hold one that was evicted here, and a load may be about to add one.
   */
  #areUsed = false

  constructor(fences: Fences, writes: RecentWrites) {
    this.#fences = fences
    this.#writes = writes
  }

  noteRead(key: string): void {
    this.#areUsed ||= KeyVersion.is(key)
  }

  /**
   * Removes the version of `key`. The node stores that key as `storedKey`, which has a prefix if it is held for an
   * unreachable node. `remove` deletes an entry, and says whether there was one.
   */
  removeVersionOf(key: string, storedKey: string, now: number, remove: (storedKey: string) => boolean): void {
    // Versions, whether of tags or of keys, have no versions of their own.
    if (isTagVersion(key) || KeyVersion.is(key)) return
    const version = KeyVersion.of(storedKey)
    if (!remove(version) && !this.#areUsed) return
    // The first call makes the node refuse a version that a load already under way may add. The second tells near
    // caches to drop theirs.
    this.#fences.written(version)
    this.#writes.written(KeyVersion.of(key), now)
  }
}
