/**
 * In a store with the prefix `user:`, the key `admin:1` is an entry of a store with the prefix `user:admin:`. Whoever
 * chooses keys could read or overwrite that entry, so keys are checked against the prefixes of this process's stores.
 */
import * as Cause from "effect/Cause"
import * as StorePrefixes from "../../core/backend/StorePrefixes.ts"
import { shown } from "../../core/model/shown.ts"
import type { EncodedKey } from "./StoreKeys.ts"

/** The refusal of a key that belongs to another store. A read then goes without the cache. */
export class ForeignKey extends Cause.IllegalArgumentError {}

/** Only such a prefix owns its keys. With `v1` and `v10`, either store may have put `v105` there. */
const endsWithSeparator = /[^\p{L}\p{N}]$/u

const refusingForeignKeys = <K>(prefix: string, encodeKey: (id: K) => EncodedKey<K>): ((id: K) => EncodedKey<K>) => {
  const longer: Array<string> = []
  let seen = 0
  return (id) => {
    const encoded = encodeKey(id)
    if (seen < StorePrefixes.all.size) {
      for (const other of StorePrefixes.all.values().drop(seen))
        if (other.length > prefix.length && other.startsWith(prefix) && endsWithSeparator.test(other))
          longer.push(other)
      seen = StorePrefixes.all.size
    }
    const taken = longer.length === 0 ? undefined : longer.find((other) => String(encoded.key).startsWith(other))
    if (taken === undefined) return encoded
    throw new ForeignKey(
      `the store with the prefix ${shown(prefix)} has got a key of the store with the prefix ${shown(taken)}: rename one of them, or reach that entry through its own store`
    )
  }
}

/**
 * Records a store's prefix, and gives the function that makes its keys, which throws on a key of another store. An
 * empty prefix is the choice of a user who means such keys.
 */
export const guarded = <K>(prefix: string, encodeKey: (id: K) => EncodedKey<K>): ((id: K) => EncodedKey<K>) => {
  StorePrefixes.add(prefix)
  return prefix === "" ? encodeKey : refusingForeignKeys(prefix, encodeKey)
}
