/**
 * An index from tags to the values that only this process holds. All values with a tag point at one record. When a
 * server reports a write of the tag, that record is flagged as dirty and taken out of the index. So a write costs the
 * same however many values it invalidates.
 */
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"

interface Tag {
  readonly key: string
  /** Its index in `dirty`. */
  readonly slot: number
  /** How many values have it. */
  users: number
}

/** The bytes of a tag's record and of its place in the index, without the text. */
const bytesOfTag = 160

export class TagIndex {
  readonly #tags = new Map<string, Tag>()
  /**
   * For each slot, its record, and whether that is dirty. The flags lie side by side, because after each write, a hit
   * looks at those of all its tags, and the records are spread over the heap.
   */
  readonly #records: Array<Tag | undefined> = []
  readonly dirty: Array<0 | 1> = []
  readonly #freeSlots: Array<number> = []
  /** How many records have become dirty. While that stays the same, a hit looks at none. */
  writes = 0

  add(tagKeys: ReadonlyArray<string>): IndexedTags {
    return new IndexedTags(
      this,
      tagKeys.map((key) => this.#use(key))
    )
  }

  written(tagKey: string): void {
    const tag = this.#tags.get(tagKey)
    if (tag === undefined) return
    this.dirty[tag.slot] = 1
    this.#tags.delete(tagKey)
    this.writes++
  }

  allWritten(): void {
    for (const key of this.#tags.keys()) this.written(key)
  }

  release(slot: number): void {
    const tag = this.#records[slot]
    if (tag === undefined || --tag.users > 0) return
    if (this.dirty[slot] === 0) this.#tags.delete(tag.key)
    this.#records[slot] = undefined
    this.#freeSlots.push(slot)
  }

  #use(key: string): Tag {
    const tag = this.#tags.getOrInsertComputed(key, this.#record)
    tag.users++
    return tag
  }

  readonly #record = (key: string): Tag => {
    const tag = { key, slot: this.#freeSlots.pop() ?? this.dirty.length, users: 0 }
    this.#records[tag.slot] = tag
    this.dirty[tag.slot] = 0
    return tag
  }
}

/** The tags of one value. */
export class IndexedTags {
  /** The keys, as the strings that all values share. */
  readonly keys: ReadonlyArray<string>
  /** An estimate of their memory. It counts each tag in full, since the other values that have it may leave. */
  readonly bytes: number
  readonly #index: TagIndex
  /** It is undefined once the value has left memory, and other tags may have its slots. */
  #slots: ReadonlyArray<number> | undefined
  #checkedAt: number
  #names: ReadonlyArray<string> | undefined

  constructor(index: TagIndex, tags: ReadonlyArray<Tag>) {
    this.keys = tags.map(({ key }) => key)
    this.bytes = tags.reduce((sum, { key }) => sum + bytesOfTag + key.length, 0)
    this.#index = index
    this.#slots = tags.map(({ slot }) => slot)
    this.#checkedAt = index.writes
  }

  /** The tags as an entry names them, without the one that stands for its store's `clear`. */
  get names(): ReadonlyArray<string> {
    this.#names ??= this.keys.flatMap((key) => ReservedKeys.tagOf(key) ?? [])
    return this.#names
  }

  /** Whether a tag is dirty. A value that has left memory cannot know, and so says yes after any write. */
  isWritten(): boolean {
    const { dirty, writes } = this.#index
    if (this.#checkedAt === writes) return false
    if (this.#slots === undefined) return true
    for (const slot of this.#slots) if (dirty[slot] === 1) return true
    this.#checkedAt = writes
    return false
  }

  /** Must be called when the value leaves memory. */
  release(): void {
    for (const slot of this.#slots ?? []) this.#index.release(slot)
    this.#slots = undefined
  }
}
