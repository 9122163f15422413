/**
 * The tags of the local values. All values with a tag point at one record, which a report marks and takes out of the
 * index. So a report costs the same however many values it ends.
 */
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"

interface Tag {
  readonly key: string
  /** The tag as an entry names it. It is undefined for the version of a clearable store. */
  readonly name: string | undefined
  isWritten: boolean
  /** How many values have it. */
  users: number
}

/** The tags of one value. */
export interface IndexedTags {
  /** The keys and the names, as the strings that all values share. */
  readonly keys: ReadonlyArray<string>
  readonly names: ReadonlyArray<string>
  /** An estimate of their memory. It counts each tag in full, since the other values that have it may leave. */
  readonly bytes: number
  isWritten(): boolean
  /** The key of a tag that was written. */
  written(): string | undefined
  /** Must be called once, when the value leaves memory. */
  release(): void
}

/** The bytes of a tag's record and of its place in the index, without the text. */
const bytesOfTag = 160

export class TagIndex {
  readonly #tags = new Map<string, Tag>()
  /** How many records were marked. While that stays the same, a hit looks at none. */
  #writes = 0

  add(tagKeys: ReadonlyArray<string>): IndexedTags {
    const tags = tagKeys.map((key) => this.#use(key))
    let checkedAt = this.#writes
    return {
      keys: tags.map(({ key }) => key),
      names: tags.map(({ name }) => name).filter((name) => name !== undefined),
      bytes: tags.reduce((sum, { key }) => sum + bytesOfTag + key.length, 0),
      isWritten: () => {
        if (checkedAt !== this.#writes && tags.some(({ isWritten }) => isWritten)) return true
        checkedAt = this.#writes
        return false
      },
      written: () => tags.find(({ isWritten }) => isWritten)?.key,
      release: () => {
        for (const tag of tags) if (--tag.users === 0 && !tag.isWritten) this.#tags.delete(tag.key)
      }
    }
  }

  written(tagKey: string): void {
    const tag = this.#tags.get(tagKey)
    if (tag === undefined) return
    tag.isWritten = true
    this.#tags.delete(tagKey)
    this.#writes++
  }

  allWritten(): void {
    for (const key of this.#tags.keys()) this.written(key)
  }

  #use(key: string): Tag {
    const tag = this.#tags.get(key) ?? { key, name: ReservedKeys.tagOf(key), isWritten: false, users: 0 }
    if (tag.users++ === 0) this.#tags.set(key, tag)
    return tag
  }
}
