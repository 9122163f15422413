/**
 * What a lookup must know of the store's method that has called it: which entries that method accepts, and the user's
 * own keys, of which the option `tags` may be a function. The classes here are for the methods that load nothing.
 */
import type { EncodedKey } from "../keys/StoreKeys.ts"

export interface Asked {
  /**
   * | method            | loads               | accepts these entries, besides fresh values              |
   * | ----------------- | ------------------- | -------------------------------------------------------- |
   * | `"get"`           | nothing             | nothing                                                  |
   * | `"getOrElse"`     | one key             | stale values, and cached failures                        |
   * | `"getOrElseMany"` | a batch             | stale values, absences, and failures that a batch cached |
   * | `"resolver"`      | a batch, not shared | nothing                                                  |
   *
   * An absence is an entry which records that a batch has returned no value for its key.
   */
  readonly method: "get" | "getOrElse" | "getOrElseMany" | "resolver"
  /** Turns a key's text on the server back into the user's key. */
  idOf(key: string): unknown
}

export class OneKey implements Asked {
  private readonly id: unknown
  readonly method = "get"

  constructor(id: unknown) {
    this.id = id
  }

  idOf(): unknown {
    return this.id
  }
}

/** The map is lazy, because only a store with tags asks for ids. */
export class ManyKeys implements Asked {
  private readonly keys: ReadonlyArray<EncodedKey<unknown>>
  readonly method = "get"
  #ids: ReadonlyMap<string, unknown> | undefined = undefined

  constructor(keys: ReadonlyArray<EncodedKey<unknown>>) {
    this.keys = keys
  }

  idOf(key: string): unknown {
    this.#ids ??= new Map(this.keys.map(({ id, key }) => [key, id]))
    return this.#ids.get(key)
  }
}
