/**
 * Hands out fences, and tells whether a key was written since a fence was handed out. A fence is a token that comes
 * with a miss, and that the client sends back with the value that it has loaded. If the key was written in between,
 * that value may be outdated, and the fence is **broken**.
 *
 * The node numbers its writes, and a fence holds the number of the last one: `1700000000000-9f0c11aa-42` is broken by
 * any write of its key from number 43 on. The middle part names this run of the node, so that a restart breaks all
 * fences. The first part is the time since which the node has lost no **tag version**, the small entry that records a
 * tag's expiry. By that time, a load that finds no version can tell whether the tag may have been expired while it ran.
 *
 * A client may flag a fence as a **watch**, to learn whether a value was put since:
 *
 * | write of the key                                  | breaks a fence | breaks a watch |
 * | ------------------------------------------------- | -------------- | -------------- |
 * | a `put` or an `add` of a value, without a fence   | yes            | yes            |
 * | a removal, or an explicit write that has a fence  | yes            | no             |
 * | the storing of a value that was loaded at a miss  | no             | no             |
 */
import { isWatch } from "../../core/model/Fence.ts"
import { KeyHash, utf8Of } from "./KeyHash.ts"
import type { NodeReply } from "./ServerDialect.ts"
import { isTagVersion } from "./StoredTagVersions.ts"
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
  /** The key is the first `length` bytes of `key`. */
  readonly written: (key: Uint8Array, length: number) => void
  readonly allWritten: () => void
  readonly tagVersionChanged: () => void
  /** Records that the node has taken a write in the place of another node, which has yet to learn of it. */
  readonly hinted: () => void
  /** The node may have missed writes from this time on; undefined when it has caught up. */
  readonly behind: (since: number | undefined) => void
}

/** A time in which the node stands in for another node, or hides its own older entries. */
export interface Outage {
  /** When it began. The node knows of no tag version from before then. */
  readonly since: number
  readonly name: string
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
   * COMPAT(0.2.0, data): Entries of that release record a name for each missing tag version, its **epoch**, and are
   * valid while that stays the same. `epoch` is the start of all those names, as the node's last run has saved it.
   */
  constructor(since: number, log?: WriteLog | undefined, epoch?: string | undefined) {
    this.log = log
    this.#times = new WriteTimes(since)
    this.tagLosses = new TagLosses(this.#hash, { since, epoch }, () => log?.tagVersionChanged())
  }

  /** Makes a fence for a load that begins now. */
  next(since = this.tagLosses.noLossSince()): string {
    return `${since}-${this.#run}-${this.#history.count}`
  }

  /**
   * Makes the fence for a miss of `key`, which this node would store as `storedKey`. For a tag version, the time is
   * that of this one tag, and the fence ends with the tag's epoch, which differs in each `outage`.
   */
  forMiss(key: string, storedKey: string, outage: Outage | undefined): string {
    const { tagLosses } = this
    if (!isTagVersion(key)) return this.next(tagLosses.noLossSince(outage?.since))
    const fence = this.next(tagLosses.noLossSince(outage?.since, storedKey))
    return `${fence}-${tagLosses.epochs.of(storedKey)}${outage?.name ?? ""}`
  }

  /** Tells the time before each request, for {@link at}. */
  tick(now: number): void {
    this.#times.tick(now, this.#history.count)
  }

  /** The fence that the node would have handed out at a past time, or a broken one if that is too long ago. */
  at(time: number): string {
    return `0-${this.#run}-${this.#times.countAt(time) ?? "broken"}`
  }

  hasWritesSince(time: number): boolean {
    return this.#times.countAt(time) !== this.#history.count
  }

  /**
   * Breaks the fences of a key. A write that `sparesWatches` is recorded under the key's hash with its lowest bit
   * flipped, which {@link holds} does not look up for a watch.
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

  /** Breaks all fences after a flush, and gives all tags new epochs, since their versions are gone too. */
  flushed(): void {
    this.unlistedWritten()
    this.tagLosses.epochs.renew()
  }

  /** Breaks all earlier fences after a restart, because the node may have missed writes until `since`. */
  restarted(since: number): void {
    this.#run = randomName()
    this.tagLosses.restarted(since)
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
