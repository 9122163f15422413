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

  /** Removes the version of `key`, which the node stores as `storedKey`. `remove` says whether it found an entry. */
  removeVersionOf(key: string, storedKey: string, now: number, remove: (storedKey: string) => boolean): void {
    if (isTagVersion(key) || KeyVersion.is(key)) return
    const version = KeyVersion.of(storedKey)
    if (!remove(version) && !this.#areUsed) return
    this.#fences.written(version)
    this.#writes.written(KeyVersion.of(key), now)
  }
}
