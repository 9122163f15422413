/**
 * Each tag has a **version**, a small entry on the server, and an entry with the tag is valid while that has the id
 * which the entry has recorded. This file makes and parses the ids, which are part of the stored format.
 *
 * `expireTags` writes a version with a new id. With its option `keepStale`, the tag's entries only become stale, and
 * may be served while they are reloaded, so the new id keeps the old one as its **base**. An expiry is **repeated** if
 * it is sent a second time, after a failure or to be safe. The repeat must spare the entries that the program has put
 * since the first time, so its id records that time, and the version that it replaces.
 *
 * | id                | stands for                                                          |
 * | ----------------- | ------------------------------------------------------------------- |
 * | `?…`              | a missing version, and the first one that a load makes in its place |
 * | `<random>`        | the version that an `expireTags` has written                        |
 * | `<base>~<random>` | the version that a `keepStale` has written after any other one      |
 * | `+<random><since>:<original>` | the version that a repeated expiry has written in place of `<original>` |
 */

/** Makes an id or a token of 64 random bits. Ids and tokens are short because entries hold up to three for each tag. */
export const random = (): string => {
  const uuid = crypto.randomUUID()
  return uuid.slice(0, 8) + uuid.slice(-8)
}

/** The short form by which a version lists the earlier ids that `keepStale` has replaced. */
export const shortened = (id: string): string => id.slice(-8)

/** The id that the version had before any `keepStale`. */
export const baseOf = (id: string): string => (id.includes("~") ? id.slice(0, id.indexOf("~")) : id)

/**
 * Whether the id stands for a missing version, or for the first version that a load created in its place. Such an id
 * has the form `?…` without a `~`, which `expireTags` never writes.
 */
export const isAbsence = (id: string): boolean => id.startsWith("?") && !id.includes("~")

/** A version that a repeated expiry has replaced. Entries that were put under it after `since` stay valid. */
export interface Original {
  /** Its id, or `<base>~<token>~<id>` if the version has a random token to tell it from others with that id. */
  readonly name: string
  readonly since: number
}

/**
 * Parses the name of a version that a repeated expiry has written. Any other version is its own original, with a
 * `since` of 0. Each `~` is replaced, since the name becomes part of an id, where a `~` would mean `keepStale`.
 */
export const originalOf = (name: string): Original => {
  const [, since = 0, original = name] = /^\+[\da-f]{16}([\d.]+):([^~]*)$/.exec(name) ?? []
  return { name: original.replaceAll("~", "-"), since: Number(since) }
}

/** Makes the id for a repeated expiry. It spares only entries that were put: loaded ones end as by any expiry. */
export const makeRepeatId = ({ name, since }: Original): string => `+${random()}${since}:${name}`

export const isRepeat = (id: string): boolean => id.startsWith("+") && !id.includes("~")
