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

  asked(key: string): void {
    this.#areUsed ||= KeyVersion.is(key)
  }

  /** `place` is the key under which the node stores `key`. `remove` says whether it has found an entry. */
  end(key: string, place: string, now: number, remove: (place: string) => boolean): void {
    if (isTagVersion(key) || KeyVersion.is(key)) return
    const version = KeyVersion.of(place)
    if (!remove(version) && !this.#areUsed) return
    this.#fences.written(version)
    this.#writes.written(KeyVersion.of(key), now)
  }
}
