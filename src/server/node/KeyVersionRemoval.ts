/** Removes the version of each key that is written, which `core/ring/KeyVersion.ts` explains. */
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import type { Fences } from "./Fences.ts"
import type { RecentWrites } from "./RecentWrites.ts"
import { isTagVersion } from "./StoredTagVersions.ts"

export class KeyVersions {
  readonly #fences: Fences
  readonly #writes: RecentWrites
  /**
   * True once a client has asked for a key's version. From then on, a write counts for a version that is missing too,
   * since a near cache may rely on one that was evicted, and a load may be about to add one.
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
