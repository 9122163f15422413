/**
 * Keys that this package adds to those of its users. They begin with a control character, so that no user chooses one
 * of them by accident.
 */
import { illegal, shown } from "../model/shown.js"

const mark = "\u0001"
const tagPrefix = "\u0001tag:"
const prefixPrefix = "\u0001prefix:"
const ownKey =
  /^(?:\u0001key:)*\u0001(?:lock|notices|KeyValueStore|Persistence|tag|prefix|report|RateLimiter|\w+-generation):/
const overwrittenKey = /^\u0001(?:tag|prefix|report|RateLimiter|\w+-generation):/
const volatileKey = /^\u0001(?:lock|report|RateLimiter|\w+-generation):/

/** Whether this package gives a key of that form a meaning of its own. */
export const isOwn = (key: string): boolean => typeof key === "string" && key.charCodeAt(0) === 1 && ownKey.test(key)

/** Where the entry of a user is whose key {@link isOwn}: users' keys never meet the package's. */
export const ofUser = (key: string): string => (isOwn(key) ? `${mark}key:${key}` : key)

/** The key of a key's lock. */
export const lock = (key: string): string => `${mark}lock:${key}`

/** The key of the entry in which near caches tell each other of their writes. */
export const notices = "\u0001notices:"

/** The key of a tag's stamp. No server refuses it, whatever the tag. */
export const tag = (tag: string): string => `${tagPrefix}${tag}`.toWellFormed()

/** The key of the stamp for all entries with a store's prefix. */
export const prefix = (prefix: string): string => `${prefixPrefix}${prefix}`.toWellFormed()

/** The key of the numbers that a process reports; without a process, that of their list. */
export const report = (process: string): string => `${mark}report:${process}`

/** A part of the key space. Two spaces never have a key in common. */
export interface Space {
  /** The key of the stamp whose `id` is the generation of the entries. */
  readonly generation: string
  /** The key of an entry. */
  readonly entry: (key: string) => string
}

/** The part of the key space of one adapter's store. Throws if untyped code gives no name. */
export const space = (
  adapter: "KeyValueStore" | "Persistence" | "RateLimiter",
  ...names: ReadonlyArray<string>
): Space => {
  for (const name of names) {
    if (typeof name === "string") continue
    throw illegal(`a ${adapter} has a string as its prefix, as "my-app", not ${shown(name)}`)
  }
  const name = names.map((name) => name.replaceAll("%", "%25").replaceAll(":", "%3A")).join(":")
  return {
    generation: `${mark}${adapter}-generation:${name}`,
    // An invalid key of untyped code is left unchanged, so that the client rejects it.
    entry: (key) => (typeof key === "string" ? `${mark}${adapter}:${name}:${key}` : key)
  }
}

/** Whether near caches must not hold the key, because only its current value matters. */
export const isVolatile = (key: string): boolean => key.charCodeAt(0) === 1 && volatileKey.test(key)

/** Whether the key is that of a stamp that usually does not exist: near caches also hold its absence. */
export const isStamp = (key: string): boolean => key.startsWith(tagPrefix) || key.startsWith(prefixPrefix)

/** Whether the key is one that this package puts again and again, whatever its user does. */
export const isOverwritten = (key: string): boolean => overwrittenKey.test(key)

/** The tag whose stamp has this key, if it is one. */
export const tagOf = (key: string): string | undefined =>
  key.startsWith(tagPrefix) ? key.slice(tagPrefix.length) : undefined
