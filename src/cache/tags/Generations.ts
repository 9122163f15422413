/**
 * A tagged entry is valid while its tags' **versions**, small entries on the server, are unchanged. A **generation** is
 * a further field of a version. A new one invalidates the entries that were loaded, and spares those that were put,
 * which may have no other source. The version keeps its id, so a reader that knows no generations notices nothing. A
 * loaded entry records the generations from before its load. `GenerationWrites.ts` writes them.
 *
 * For example, a tenant's expiry of `users` sets the generation `outside` to `closed`. That ends a page which was
 * loaded without a tenant, and may show any tenant's users, but not other tenants' entries. Until the page's next load
 * opens the version (`OutsideVersions.ts`), further tenants' expiries write nothing. A tenant's write of a cached key
 * closes that key's version outside namespaces in the same way.
 */
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"

export interface Generations {
  /**
   * A new generation ends all loaded entries. It is set after the commit of a transaction that was not tracked, that
   * is, whose expiries could not wait for its end. A load in between may have cached the old rows again.
   */
  readonly loads?: string | undefined
  /** A new generation ends the loaded entries outside any namespace. A tenant's expiry sets it to {@link closed}. */
  readonly outside?: string | undefined
}

/** No loaded entry outside namespaces is valid under this generation, so a load must replace it first. */
export const closed = "closed"

/** What a tenant's entry records in place of `outside`, so that other tenants' expiries leave it valid. */
const exempt = "*"

const separator = " |"

export const hasGeneration = ({ loads, outside }: Generations): boolean => loads !== undefined || outside !== undefined

/**
 * The text that a loaded entry appends to its record of a version: ` |<loads>|<outside>`, or nothing if the version has
 * no generations. `isExempt` is for an entry that must ignore `outside`, such as a tenant's.
 */
export const recordOf = (generations: Generations, isExempt: boolean): string =>
  isExempt || hasGeneration(generations)
    ? `${separator}${generations.loads ?? ""}|${isExempt ? exempt : (generations.outside ?? "")}`
    : ""

/** An entry's record of a version, without the generations. */
export const strip = (record: string): string => {
  const at = record.indexOf(separator)
  return at < 0 ? record : record.slice(0, at)
}

/**
 * Whether a version's present generations have ended a loaded entry. `seen` is what {@link recordOf} gave at its load.
 * An exempt entry is valid while `loads` is unchanged. Any other also needs the same `outside`, which is not closed.
 */
export const haveEnded = (seen: string, generations: Generations): boolean =>
  seen !== recordOf(generations, true) && (generations.outside === closed || seen !== recordOf(generations, false))

/** For each version key in a tenant's namespace, gives the key of the same version outside namespaces. */
export const outsideOf = (keys: Iterable<string>): ReadonlySet<string> => {
  const outside = new Set<string>()
  for (const key of keys) {
    // A key's version is stored under that key plus a suffix, which a tag's version lacks.
    const one = ReservedKeys.stripNamespace(KeyVersion.versionedKeyOf(key))
    if (one !== undefined) outside.add(KeyVersion.is(key) ? KeyVersion.of(one) : one)
  }
  return outside
}
