/**
 * The keys that a read of a store asks for, and by which kind of method. In a read that loads, its source implements
 * this.
 */
import type { Fixed } from "../keys/StoreKeys.ts"

/** The keys of a call, and the way in which it asks for them. */
export interface Asked {
  /**
   * | way          | loads                | takes besides fresh values                               |
   * | ------------ | -------------------- | -------------------------------------------------------- |
   * | `"get"`      | nothing              | nothing                                                  |
   * | `"one"`      | one key              | stale values, and cached failures                        |
   * | `"many"`     | a batch              | stale values, absences, and failures that a batch cached |
   * | `"resolver"` | a batch, not shared  | nothing                                                  |
   */
  readonly way: "get" | "one" | "many" | "resolver"
  /** Gives a key as the user gave it. */
  idOf(key: string): unknown
}

/** The key of a `get`. */
export class OneKey implements Asked {
  private readonly id: unknown
  readonly way = "get"

  constructor(id: unknown) {
    this.id = id
  }

  idOf(): unknown {
    return this.id
  }
}

/** The keys of a `getMany`. Only a store with tags asks for their ids. */
export class ManyKeys implements Asked {
  private readonly keys: ReadonlyArray<Fixed<unknown>>
  readonly way = "get"
  #ids: ReadonlyMap<string, unknown> | undefined = undefined

  constructor(keys: ReadonlyArray<Fixed<unknown>>) {
    this.keys = keys
  }

  idOf(key: string): unknown {
    this.#ids ??= new Map(this.keys.map(({ id, key }) => [key, id]))
    return this.#ids.get(key)
  }
}
