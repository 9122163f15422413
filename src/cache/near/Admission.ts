/**
 * Decides whether a full near cache takes in the result of a read that lacks a tag version and more. Holding a
 * key costs more than reading it, and is wasted if it is evicted before its next use. So such a read is admitted only if it
 * is repeated soon, and now and then without that, so that memory follows a changing working set.
 */
import * as ReservedKeys from "../../core/backend/ReservedKeys.js"
import type { NearEntries } from "./NearEntries.js"

/** A refused read is remembered until refusals have added up to this share of the keys in memory. */
const windowShare = 1 / 32

/** One in so many reads is admitted anyway. */
const sampling = 64

export class Admission {
  /** The first lacking key of each read that was refused in this window, and in the one before. */
  #recent = new Set<string>()
  #earlier = new Set<string>()
  #keysInWindow = 0
  #candidates = 0

  constructor(private readonly entries: Pick<NearEntries, "hasRoomFor" | "size">) {}

  /** Whether to hold the results of a read. `lacking` has those of its keys that memory lacks. */
  admits(lacking: ReadonlyArray<string>): boolean {
    const [first] = lacking
    if (first === undefined || lacking.length === 1 || !lacking.some(ReservedKeys.isTagVersion)) return true
    if (this.entries.hasRoomFor(lacking.length)) return true
    if (this.#recent.has(first) || this.#earlier.has(first) || ++this.#candidates % sampling === 0) return true
    this.#recent.add(first)
    this.#keysInWindow += lacking.length
    if (this.#keysInWindow > windowShare * this.entries.size) {
      this.#earlier = this.#recent
      this.#recent = new Set()
      this.#keysInWindow = 0
    }
    return false
  }
}
