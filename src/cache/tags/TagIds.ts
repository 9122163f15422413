/**
 * Makes and parses the texts that identify a tag's **version**, the small entry on the server that `expireTags`
 * replaces. They are part of the stored format. The form of an **id** shows what has written the version. Here is the
 * history of one tag, with random texts cut to two digits:
 *
 * | event                                  | id            | form                          | earlier entries are   |
 * | -------------------------------------- | ------------- | ----------------------------- | --------------------- |
 * | a load finds no version, and makes one | `?e1`         | `?<epoch>`, or `?<token>`     |                       |
 * | `expireTags`                           | `7f`          | `<random>`                    | invalid               |
 * | `expireTags` with `keepStale`          | `7f~c2`       | `<base>~<random>`             | stale                 |
 * | an expiry of the time 50 is sent again | `+9a50:7f-c2` | `+<random><since>:<original>` | valid if put after 50 |
 *
 * A node's **epoch** changes whenever it may have lost a version. A load's version can still vanish and be made again
 * with the same id, so it also has a random **token**. A version's **name** is unique: its id if it has no token, and
 * otherwise `<base>~<token>~<id>`.
 */

interface Identity {
  readonly id: string
  readonly token: string | undefined
}

/** Makes an id or a token of 64 random bits. It is short, because each entry stores several for each of its tags. */
export const random = (): string => {
  const uuid = crypto.randomUUID()
  return uuid.slice(0, 8) + uuid.slice(-8)
}

/** The short form by which a version lists the earlier ids that `keepStale` has replaced. */
export const shortened = (id: string): string => id.slice(-8)

/** The id that the version had before any `keepStale`. */
export const baseOf = (id: string): string => (id.includes("~") ? id.slice(0, id.indexOf("~")) : id)

/** Whether two versions are the same, or only `keepStale` expiries lie between them. */
export const isSameBase = (one: Identity, other: Identity): boolean =>
  one.token === other.token && baseOf(one.id) === baseOf(other.id)

/** A name that no other version has, under any key and on any server. */
export const nameOf = ({ id, token }: Identity): string => (token === undefined ? id : `${baseOf(id)}~${token}~${id}`)

/** Whether a name has a token. An id alone has at most one `~`. */
export const hasToken = (name: string): boolean => name.split("~").length > 2

/** Whether an `expireTags` without `keepStale` has written the id, and not as a repeat. */
export const isPlainExpiry = (id: string): boolean => /^[\da-f]+$/.test(id)

/** Whether the id stands for a missing version, or for the first version that a load has made in its place. */
export const isAbsence = (id: string): boolean => id.startsWith("?") && !id.includes("~")

/** Whether a load has made the id on a node that stands in for an unreachable one. Its epoch then has a dot. */
export const isOnFallback = (id: string): boolean => isAbsence(id) && id.includes(".")

/** Whether the id of a version that a load has made has a node's epoch. Other servers have none. */
export const hasEpoch = ({ id, token }: Identity): boolean => id !== `?${token}`

/** Whether an expiry that was sent again has written the id. */
export const isRepeat = (id: string): boolean => id.startsWith("+") && !id.includes("~")

/**
 * The `original` and `since` of a repeat's id. Any other name is its own original, since 0. An original is a name with
 * `-` for each `~`, which in an id would mean `keepStale`.
 */
export const parseRepeat = (name: string): { readonly original: string; readonly since: number } => {
  const [, since = 0, original = name] = /^\+[\da-f]{16}([\d.]+):([^~]*)$/.exec(name) ?? []
  return { original: original.replaceAll("~", "-"), since: Number(since) }
}

/** The id for a repeat, by which it spares the entries that were valid under `before`, and put after `since`. */
export const repeatId = (before: Identity, since: number): string => {
  const earlier = parseRepeat(nameOf(before))
  return `+${random()}${Math.max(since, earlier.since)}:${earlier.original}`
}

/** Whether `id` is of a repeat that spares an entry which was put at `writtenAt`, under the version with this name. */
export const spares = (id: string, name: string, writtenAt: number): boolean => {
  if (!isRepeat(id)) return false
  const { original, since } = parseRepeat(id)
  return writtenAt > since && parseRepeat(name).original === original
}
