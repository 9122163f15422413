/**
 * Hands out fences, and tells whether a key was written since a fence was handed out. A fence is a token that comes
 * with a miss, and that the client sends back with the value that it has loaded. If the key was written in between,
 * that value may be outdated, and the fence is said to be broken.
 *
 * The node numbers its writes, and a fence holds the number of the last one: `1700000000000-9f0c11aa-42` is broken by
 * any write of its key from number 43 on. The middle part names this run of the node, so that a restart breaks all
 * fences. The first part is the time since which the node has lost no **tag version**, the small entry that records a
 * tag's expiry. By that time, a load that finds no version can tell whether the tag may have been expired while it ran.
 */
import { isWatch } from "../../core/model/Fence.ts"
import { KeyHash, utf8Of } from "./KeyHash.ts"
import type { NodeReply } from "./ServerDialect.ts"
import { TagLosses } from "./TagLosses.ts"
import { WriteHistory } from "./WriteHistory.ts"
import { Receipts } from "./WriteReceipts.ts"
import { WriteTimes } from "./WriteTimeline.ts"

const random = (): number => crypto.getRandomValues(new Int32Array(1))[0] ?? 0

const randomName = (): string => crypto.randomUUID().slice(0, 8)

/**
 * Records each write before it is answered, for recovery after a crash. A method throws if it cannot record, and the
 * write must not be carried out then.
 */
export interface WriteLog {
  /** Records that a key was written. The key is the first `length` bytes of `key`. */
  readonly written: (key: Uint8Array, length: number) => void
  readonly allWritten: () => void
  readonly tagVersionChanged: () => void
  /** Records that the node has taken a write in the place of another node, which has yet to learn of it. */
  readonly hinted: () => void
  /** The node may have missed writes from this time on; undefined when it has caught up. */
  readonly behind: (since: number | undefined) => void
}

export class Fences {
  readonly log: WriteLog | undefined
  readonly tagLosses: TagLosses
  /** The replies that retried writes get again. The members of a raft cluster share them, as they do their fences. */
  readonly receipts = new Receipts<NodeReply>()
  readonly #history = new WriteHistory()
  readonly #times: WriteTimes
  readonly #hash = new KeyHash(random(), random())
  /** Fences that were handed out before the write with this number are invalid for all keys. */
  #brokenAt = 0
  #run = randomName()

  /**
   * `since` is the time since which the node has lost no tag version.
   *
   * COMPAT(0.2.0, data): `epoch` was saved by the node's last run. The node makes names for missing versions from it,
   * and entries of that release are valid while those stay the same.
   */
  constructor(since: number, log?: WriteLog | undefined, epoch?: string | undefined) {
    this.log = log
    this.#times = new WriteTimes(since)
    this.tagLosses = new TagLosses(this.#hash, { since, epoch }, () => log?.tagVersionChanged())
  }

  /**
   * Makes a fence for a load that begins now. Its first part is `since` or later, which is given if this node stands in
   * for another or hides its older entries. With `storedKey`, the key of one tag's version, that part ignores most
   * losses of other tags' versions.
   */
  next(since?: number, storedKey?: string): string {
    return `${this.tagLosses.since(since, storedKey)}-${this.#run}-${this.#history.count}`
  }

  /** Tells the time before each request, for {@link at}. */
  tick(now: number): void {
    this.#times.tick(now, this.#history.count)
  }

  /** The fence that the node would have handed out at a past time, or a broken one if that is too long ago. */
  at(time: number): string {
    return `0-${this.#run}-${this.#times.countAt(time)}`
  }

  hasWritesSince(time: number): boolean {
    return this.#times.countAt(time) !== this.#history.count
  }

  /**
   * Breaks the fences of a key, because it was written or deleted. Storing a loaded value does not count as a write.
   *
   * A **watch** is a fence that only a `put` or an `add` of a value without a fence breaks, so a removal with it ends a
   * loaded value, but not one that was put since. Any other write `sparesWatches`, and is recorded under the key's hash
   * with its lowest bit flipped, which `holds` does not look up for a watch.
   */
  written(key: string, sparesWatches = false): void {
    const { bytes, length } = utf8Of(key)
    this.#history.add(this.#hash.of(bytes, length) ^ Number(sparesWatches))
    this.log?.written(bytes, length)
  }

  /** Breaks all fences that were handed out until now, because any key may have been written elsewhere. */
  breakAll(): void {
    this.#brokenAt = this.#history.skip()
  }

  /** Breaks all fences and logs all keys as written, for a write whose keys the node cannot list. */
  unlistedWritten(): void {
    this.breakAll()
    this.log?.allWritten()
  }

  /** Breaks all fences after a flush, and records that all tag versions are gone too. */
  flushed(): void {
    this.unlistedWritten()
    this.tagLosses.renew()
  }

  /** Breaks all earlier fences after a restart, because the node may have missed writes until `since`. */
  restarted(since: number): void {
    this.#run = randomName()
    this.tagLosses.renew(since)
  }

  /** Whether nobody has written the key since the fence was handed out here. */
  holds(key: string, fence: string): boolean {
    const [, run, count] = fence.split("-")
    const at = Number(count)
    if (run !== this.#run || !(at >= this.#brokenAt)) return false
    const hash = this.#hash.ofText(key)
    return !this.#history.isWritten(hash, at) && (isWatch(fence) || !this.#history.isWritten(hash ^ 1, at))
  }
}
