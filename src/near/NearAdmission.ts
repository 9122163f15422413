/**
 * Decides whether a full near cache holds an entry with tags. It must also hold each tag's **version**, the small entry
 * that shows whether the tag was expired. Holding all these costs more than reading them from the server, and is wasted
 * if they are evicted before their next use. So if memory lacks several keys of a read, a version among them, they are
 * held only once that read has recurred often.
 */
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import type { NearEntries } from "./NearEntries.ts"

/**
 * A read is admitted once it has occurred this many times in a window. The window ends when its refused reads would
 * have filled memory as many times, so a working set that fits is taken in, and one that is far larger changes little.
 */
const repetitions = 4

/** A window also ends with this many different reads, which bounds its own memory. */
const maxReads = 10_000

export class Admission {
  private readonly entries: Pick<NearEntries, "hasRoomFor" | "size">
  private readonly capacity: number
  /** How often each read was refused in this window, by its first lacking key. */
  readonly #refusals = new Map<string, number>()
  #refusedKeys = 0

  constructor(entries: Pick<NearEntries, "hasRoomFor" | "size">, capacity: number) {
    this.entries = entries
    this.capacity = capacity
  }

  /** Whether to hold the results of a read. `lacking` has those of its keys that memory lacks. */
  admits(lacking: ReadonlyArray<string>): boolean {
    const [first] = lacking
    const versions = lacking.filter(ReservedKeys.isTagVersion).length
    if (first === undefined || lacking.length === 1 || versions === 0) return true
    if (lacking.length > this.capacity) return false
    const count = (this.#refusals.get(first) ?? 0) + 1
    if (count === repetitions || this.entries.hasRoomFor(lacking.length - versions, versions)) {
      this.#refusals.delete(first)
      return true
    }
    this.#refusals.set(first, count)
    this.#refusedKeys += lacking.length
    // A few large values can fill memory, and a read with many tags still gets its chance.
    const window = repetitions * Math.max(this.entries.size, lacking.length)
    if (this.#refusedKeys > window || this.#refusals.size > maxReads) {
      this.#refusals.clear()
      this.#refusedKeys = 0
    }
    return false
  }
}
