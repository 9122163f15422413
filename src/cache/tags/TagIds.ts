/**
 * Each tag has a **version**, a small entry on the server, and an entry with the tag is valid while that has the id
 * which the entry has recorded. This file makes and parses the ids, which are part of the stored format. An expiry that
 * is sent a second time is **repeated**, and spares the entries that were put in between.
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
  readonly name: string
  readonly since: number
}

/** The version that a repeated expiry has replaced to write the one with this name, or else that version itself. */
export const originalOf = (name: string): Original => {
  const [, since = 0, original = name] = /^\+[\da-f]{16}([\d.]+):([^~]*)$/.exec(name) ?? []
  return { name: original.replaceAll("~", "-"), since: Number(since) }
}

/** Makes the id for a repeated expiry. To loaded entries, it is that of any other expiry. */
export const repeating = ({ name, since }: Original): string => `+${random()}${since}:${name}`

export const isRepeat = (id: string): boolean => id.startsWith("+") && !id.includes("~")
