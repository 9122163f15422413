/**
 * A cached result's tag names the rows that it has read. It may have a **condition**, so that only some changes of its
 * rows invalidate it. The **plain** tag names one equality of the query. The condition adds the columns which the query
 * has read, and its further equalities. The second tag below, for `where login = 'ann' and org = 7`, survives an update
 * of an unread column, and any change of an Ann in organization 8. The entries that processes share hold such tags, so
 * they are a stored format.
 *
 * ```text
 * outbox-table:users/login=ann                          the plain tag
 * outbox-table:users/?3fa09c1e77b2d450&org=7/login=ann  with the id of the read columns, and an organization
 * ```
 */
import { Lru } from "../../core/runtime/Lru.ts"
import type { ReadColumns } from "../../tables/declare/DeclaredTable.ts"

/** The columns that an update has kept unchanged. It is undefined if there are none, and for any other change. */
export type Kept = ReadonlySet<string> | undefined

/** One changed row, as a trigger has recorded it. */
export interface ChangedRow {
  /** The plain tags that it expires. */
  readonly tags: ReadonlyArray<string>
  readonly kept: Kept
}

/** A further column with more values than this is left out, since each tag would hold them all. */
const maxValues = 10

/** The room for the names of read columns, in characters. */
const capacity = 1_000_000

/** A tag's condition, as `/?3fa0&org=7`, or else the empty text. Names of tables and columns are escaped in tags. */
export const conditionOf = (tag: string): string => {
  const start = tag.indexOf("/")
  if (start < 0 || tag[start + 1] !== "?") return ""
  const end = tag.indexOf("/", start + 1)
  return tag.slice(start, end < 0 ? undefined : end)
}

export const plainOf = (tag: string): string => {
  const { length } = conditionOf(tag)
  const start = tag.indexOf("/")
  return length === 0 ? tag : tag.slice(0, start) + tag.slice(start + length)
}

/** Whether a tag has nothing after its table, apart from a condition. */
export const isOfAllRows = (tag: string): boolean => {
  const start = tag.indexOf("/")
  return start < 0 || (tag[start + 1] === "?" && !tag.includes("/", start + 1))
}

export const withCondition = (plain: string, condition: string): string => {
  if (condition === "") return plain
  const at = plain.indexOf("/")
  return at < 0 ? plain + condition : plain.slice(0, at) + condition + plain.slice(at)
}

/** The id of the read columns, which may be empty, and then each further column with its values. */
const partsOf = (tag: string): ReadonlyArray<string> => conditionOf(tag).slice(2).split("&")

/** The column and the value of a plain tag, if it has a value. */
const pairOf = (tag: string): readonly [column: string, value: string] | undefined => {
  const at = tag.indexOf("=")
  return at < 0 ? undefined : [tag.slice(tag.indexOf("/") + 1, at), encodeURIComponent(tag.slice(at + 1))]
}

/** Whether a row may have one of the values of a condition's part. It may if the record does not tell that column. */
const mayHave = ({ tags }: ChangedRow, part: string): boolean => {
  const [column, values = ""] = part.split("=")
  const tag = tags.find((one) => one.startsWith(`${column}=`, one.indexOf("/") + 1))
  return tag === undefined || values.split(",").includes(pairOf(tag)?.[1] ?? "")
}

export class Conditions {
  /** The lists of read columns by their ids. An id that is unknown here stands for all columns. */
  readonly #names = new Lru<string, ReadonlyArray<string>>(Infinity, capacity, (_, names) => 100 + names.join().length)

  /** Adds a condition to plain tags: the columns that were read, and further filters, each given as plain tags. */
  add(
    tags: ReadonlyArray<string>,
    reads: ReadColumns | undefined,
    also: ReadonlyArray<ReadonlyArray<string>> = []
  ): ReadonlyArray<string> {
    if (reads !== undefined && this.#names.use(reads.id) === undefined) this.#names.set(reads.id, reads.names)
    let condition = reads?.id ?? ""
    for (const some of also) {
      const pairs = some.map(pairOf).filter((pair) => pair !== undefined)
      if (pairs[0] !== undefined && pairs.length <= maxValues)
        condition += `&${pairs[0][0]}=${pairs.map(([, value]) => value)}`
    }
    if (condition === "") return tags
    const text = `/?${condition}`
    // Tags such as `users/` and `users/login` stay plain. They are expired by changes whose rows or values are not
    // recorded one by one, such as `TRUNCATE`.
    return tags.map((tag) => (tag.includes("/") && !tag.includes("=") ? tag : withCondition(tag, text)))
  }

  /** Whether an update has kept all columns that a tag's reader has read. */
  spares(tag: string, kept: Kept): boolean {
    return kept !== undefined && this.#names.get(partsOf(tag)[0] ?? "")?.every((name) => kept.has(name)) === true
  }

  /**
   * Whether one of these changed rows, which all expire the plain tag, also meets the tag's condition, and so
   * invalidates its reader. `tag` may be just the condition.
   */
  ends(tag: string, rows: ReadonlyArray<ChangedRow>): boolean {
    const further = partsOf(tag).slice(1)
    return rows.some((row) => !this.spares(tag, row.kept) && further.every((part) => mayHave(row, part)))
  }
}
