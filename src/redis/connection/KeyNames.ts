/**
 * Maps the package's keys to their **names** on Redis, which begin with the client's prefix.
 *
 * An entry that was computed from another cached key records that key's **version**, a small entry which each write of
 * the key removes. The version's name has the key's name as its hash tag, so that both are in one slot, and one script
 * can write both. A name with braces of its own passes its hash tag on, if it has one.
 */
import * as KeyVersion from "../../core/ring/KeyVersion.ts"

/** The name of the version of the key with this name. */
export const ofVersion = (name: string): string => KeyVersion.of(name) + (/[{}]/.test(name) ? "" : `{${name}}`)

export const of = (prefix: string, key: string): string =>
  KeyVersion.is(key) ? ofVersion(`${prefix}${KeyVersion.versionedKeyOf(key)}`) : `${prefix}${key}`

export const keyOf = (prefix: string, name: string): string => {
  const end = name.lastIndexOf(KeyVersion.suffix)
  const isVersion = end >= 0 && ofVersion(name.slice(0, end)) === name
  return name.slice(prefix.length, isVersion ? end + KeyVersion.suffix.length : undefined)
}
