/**
 * The index from tags, which name database rows, to the cached results that have read those (their readers). A change
 * flags the entries that it ends, so that a hit looks at no tag. A tag's condition, from `TagConditions.ts`, names the
 * columns that were read: a change of `email` flags only entry 3.
 *
 * ```text
 * plain tag        condition           readers
 * users/id=7  ──►  ?3fa0 (name)   ──►  entry 1, entry 2
 *             └─►  ?9c41 (email)  ──►  entry 3
 * ```
 *
 * A change judges each condition once, however many readers have it. Most tags have one condition and one reader, and
 * get a `Map` or a `Set` only with the second, since either is larger than all the rest of a tag.
 */
import * as DecodedSize from "../../near/DecodedSize.ts"
import { conditionOf, plainOf, withCondition } from "./TagConditions.ts"

/** A tag with one condition. All its readers share this object. */
interface Tag {
  readonly plain: string
  /** It is empty for a tag without a condition, which any change of its rows ends. */
  readonly condition: string
  readers: EntryTags | Set<EntryTags>
}

/** Sizes on V8's heap in bytes, without the texts. A `member` is one item of a half-full `Set` or `Map`. */
const sizes = { tag: 110, reader: 100, reference: 8, condition: 56, collection: 150, member: 30 }

/** The readers of a tag whose last one has been removed. Such a tag is unlisted, so it gets no other. */
const nobody = new Set<EntryTags>()

const sizeOf = ({ plain }: Tag) => sizes.tag + plain.length

/** A reader: the tags of one entry, or the broad tags that stand in for its joined rows until those are looked up. */
export class EntryTags {
  /** The first of its plain tags that has changed. It is kept up to date only until the reader is removed. */
  changed: string | undefined = undefined
  tags: ReadonlyArray<Tag> = []

  /** Its tags with their conditions. Only a load asks for them, so they are put together each time. */
  get keys(): ReadonlyArray<string> {
    return this.tags.map(({ condition, plain }) => withCondition(plain, condition))
  }

  /** The bytes that it would take if it shared no tag. */
  get unsharedBytes(): number {
    return this.tags.reduce((sum, tag) => sum + sizes.reference + sizeOf(tag), sizes.reader)
  }
}

/** The bytes of the conditions in a list of tags. Neighbours with an equal condition share its text. */
const sizeOfConditions = (tags: ReadonlyArray<Tag>): number =>
  tags.reduce(
    (sum, { condition }, at) =>
      condition === "" || condition === tags[at - 1]?.condition ? sum : sum + sizes.condition + condition.length,
    0
  )

const sizeOfReader = ({ tags }: EntryTags) => sizes.reader + sizes.reference * tags.length + sizeOfConditions(tags)

export class ReadersByTag {
  /** An estimate of its memory and that of its readers. A tag counts once, for as long as it has a reader. */
  bytes = 0
  /** The tags that have not changed, by their plain tags, and then by their conditions if they have several. */
  readonly #tags = new Map<string, Tag | Map<string, Tag>>()

  add(tags: ReadonlyArray<string>): EntryTags {
    const reader = new EntryTags()
    this.bytes += sizeOfReader(reader)
    this.extend(reader, tags)
    return reader
  }

  /** Gives further tags to a reader that has not been removed. */
  extend(reader: EntryTags, tags: ReadonlyArray<string>): void {
    let condition = ""
    const added = tags.map((text) => {
      const own = conditionOf(text)
      if (own !== condition) condition = DecodedSize.detached(own)
      return this.#subscribe(reader, own === "" ? text : plainOf(text), condition)
    })
    this.bytes -= sizeOfReader(reader)
    reader.tags = reader.tags.length === 0 ? added : reader.tags.concat(added)
    this.bytes += sizeOfReader(reader)
  }

  /** Must be called once, when the reader's entry leaves memory. */
  remove(reader: EntryTags): void {
    this.bytes -= sizeOfReader(reader)
    for (const tag of reader.tags) {
      if (tag.readers instanceof Set) {
        // A list may name a tag twice.
        if (!tag.readers.delete(reader)) continue
        this.bytes -= sizes.member
        if (tag.readers.size > 0) continue
        this.bytes -= sizes.collection
      }
      tag.readers = nobody
      this.bytes -= sizeOf(tag)
      if (this.#find(tag.plain, tag.condition) === tag) this.#unlist(tag)
    }
  }

  /** Whether a reader has this plain tag without a condition, and it has not changed since. */
  has(plain: string): boolean {
    return this.#find(plain, "") !== undefined
  }

  /** Flags the readers of a plain tag that have no condition, or one that the change `meets`. */
  flag(plain: string, meets: (condition: string) => boolean): void {
    const listed = this.#tags.get(plain)
    if (listed === undefined) return
    for (const tag of listed instanceof Map ? listed.values() : [listed]) {
      if (tag.condition !== "" && !meets(tag.condition)) continue
      for (const reader of tag.readers instanceof Set ? tag.readers : [tag.readers]) reader.changed ??= tag.plain
      // A later reader gets a new `Tag`, so no change visits these readers again.
      this.#unlist(tag)
    }
  }

  #find(plain: string, condition: string): Tag | undefined {
    const listed = this.#tags.get(plain)
    return listed instanceof Map ? listed.get(condition) : listed?.condition === condition ? listed : undefined
  }

  #subscribe(reader: EntryTags, plain: string, condition: string): Tag {
    const tag = this.#find(plain, condition) ?? this.#list({ plain, condition, readers: reader })
    if (tag.readers === reader) return tag
    if (!(tag.readers instanceof Set)) {
      tag.readers = new Set([tag.readers])
      this.bytes += sizes.collection + sizes.member
    }
    if (tag.readers.size < tag.readers.add(reader).size) this.bytes += sizes.member
    return tag
  }

  #list(tag: Tag): Tag {
    const listed = this.#tags.get(tag.plain)
    this.bytes += sizeOf(tag)
    if (listed === undefined) this.#tags.set(tag.plain, tag)
    else if (listed instanceof Map) listed.set(tag.condition, tag)
    else {
      this.#tags.set(tag.plain, new Map([listed, tag].map((one) => [one.condition, one])))
      this.bytes += sizes.collection
    }
    return tag
  }

  #unlist({ condition, plain }: Tag): void {
    const listed = this.#tags.get(plain)
    if (listed instanceof Map) {
      listed.delete(condition)
      if (listed.size > 0) return
      this.bytes -= sizes.collection
    }
    this.#tags.delete(plain)
  }
}
