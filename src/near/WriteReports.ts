/**
 * Keeps the last report of writes from each node, and turns the reports into messages for near caches.
 *
 * A report is `Told` (the written keys, and until when it may be trusted), `Silent` (no usable reply), or `Unable` (the
 * node has no such command). Near caches may hold entries only while every live node is **covered**: by a `Told` of its
 * own or, for an `Unable` node, by one from the notice board, a shared entry in which processes list their writes.
 *
 *     { _tag: "Keys", keys, until }    drop these keys, and answer until that time
 *     { _tag: "All", until }           drop all keys, and answer until that time
 *     { _tag: "All", silent: true }    drop all keys, and hold none until the next `All`
 */
import type { Invalidation, Timed } from "../core/backend/Channel.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import { Subscribers } from "../core/backend/Subscribers.ts"
import type { Report } from "./NodeWrites.ts"

export class WriteReports {
  /** The last report of each live node; undefined before its first. */
  readonly nodes = new Map<string, Report | undefined>()
  board: Report | undefined
  readonly subscribers: Subscribers
  /**
   * Whether a message has told near caches to drop entries since the channel was set up. A near cache that subscribes
   * later has missed that message, so it is first told to drop everything.
   */
  hasDropped = false
  /** The time of the monotonic clock until which near caches may answer; undefined while they must hold nothing. */
  until: number | undefined
  /** Whether the client takes a node for dead. Nobody polls that node, so near caches may miss writes to it. */
  isPartial = false

  /** `onStream` is called when a near cache that is not consistent subscribes. Such a one relies on polls alone. */
  constructor(onStream: () => void) {
    this.subscribers = new Subscribers(() => this.message(this.hasDropped || this.isPartial ? null : []), onStream)
  }

  get needsBoard(): boolean {
    return [...this.nodes.values()].some((report) => report?._tag === "Unable")
  }

  /** The last report of each node, with the notice board's report in place of a node that cannot report its writes. */
  get all(): ReadonlyArray<Report | undefined> {
    return Array.from(this.nodes.values(), (report) => (report?._tag === "Unable" ? this.board : report))
  }

  /** Recomputes `until` from the reports, and sends it to the near caches with the written `keys` (`null` for all). */
  announce(keys: ReadonlyArray<string> | null): void {
    const wasCovered = this.until !== undefined
    // A node is `owed` the writes that another took while it was unreachable, and has old values until it gets them.
    // Near caches hold nothing meanwhile, because only reads that reach the nodes make a client bring it up to date.
    const isReporting = (node: string) => this.nodes.get(node)?._tag === "Told"
    const ends = this.all.flatMap((report) =>
      report?._tag === "Told" && !report.owed.some(isReporting) ? [report.until] : []
    )
    const isCovered = ends.length > 0 && ends.length === this.nodes.size
    this.until = isCovered ? Math.min(...ends) : undefined
    // Writes may have gone unreported while a node was not covered, so near caches start again from nothing.
    if (isCovered || wasCovered) this.tell(this.message(wasCovered ? keys : null))
  }

  message(keys: ReadonlyArray<string> | null): Timed {
    const { isPartial, until } = this
    if (until === undefined) return { _tag: "All", silent: true }
    return keys === null ? { _tag: "All", until, ...(isPartial && { isPartial }) } : { _tag: "Keys", keys, until }
  }

  tell(invalidation: Timed): void {
    this.hasDropped ||= keysOf(invalidation)?.length !== 0
    this.subscribers.tell(invalidation)
  }
}

/** The keys that a message drops, or `null` for all. For a tag, that is the key of the tag's own small entry. */
export const keysOf = (invalidation: Invalidation): ReadonlyArray<string> | null => {
  if (invalidation._tag === "All") return null
  return invalidation._tag === "Keys" ? invalidation.keys : invalidation.tags.map(ReservedKeys.tag)
}
