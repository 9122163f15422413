/**
 * The version of a key, by which an outer entry ends with the inner ones that it was made of. It is a tag version that
 * lies beside its key, on the same server, and exists only once a load has read the key. Each write of the key removes
 * it, except the storing of a loaded value. `cache/README.md` has an example.
 */

/** It is a suffix, so that the two keys stay a pair when a wrapper or a fallback node puts a prefix before them. */
export const suffix = "\u0001version:"

/** The key of a key's version. */
export const of = (key: string): string => `${key}${suffix}`

/** Whether a key is that of a key's version. Untyped code may give any key, which the client refuses later. */
export const is = (key: string): boolean => typeof key === "string" && key.endsWith(suffix)

/** The key that a version belongs to. Any other key is returned as it is. */
export const ownerOf = (key: string): string => (is(key) ? key.slice(0, -suffix.length) : key)
