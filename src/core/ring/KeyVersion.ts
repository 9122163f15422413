/**
 * The name of a key's version. A cached value may be made from others: the load of a page reads the entry `user:7`. The
 * page must then end when that key is written. So the load creates a small entry beside `user:7`, its **version**, and
 * the page records it. Each write of `user:7` removes the version, except the storing of a loaded value, and a page
 * whose version is gone is a miss.
 */

/** It is a suffix, so that the two keys stay a pair when a wrapper or a fallback node puts a prefix before them. */
export const suffix = "\u0001version:"

export const of = (key: string): string => `${key}${suffix}`

/** Untyped code may give any key, which the client refuses later. */
export const is = (key: string): boolean => typeof key === "string" && key.endsWith(suffix)

/** The key that a version belongs to. Any other key is returned as it is. */
export const versionedKeyOf = (key: string): string => (is(key) ? key.slice(0, -suffix.length) : key)
