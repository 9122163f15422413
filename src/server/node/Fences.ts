/**
 * What a node knows of its last writes: whether a key was written since a fence was handed out. The value that a
 * program loaded meanwhile may then be an old one.
 */
import { Lru } from "../../runtime/Lru.js"
import { KeyHash, utf8Of } from "./KeyHash.js"
import { WriteHistory } from "./WriteHistory.js"

const groups = 65_536

/** For how many missing stamps a node keeps the name while other stamps are dropped. */
const maxPinned = 100_000

const random = (): number => crypto.getRandomValues(new Int32Array(1))[0] ?? 0

const randomName = (): string => crypto.randomUUID().slice(0, 8)

/** Is told of each write before it is answered. */
export interface WriteLog {
  /** The key's first `length` bytes. */
  readonly written: (key: Uint8Array, length: number) => void
  readonly allWritten: () => void
  /** The entry that was written is a stamp. */
  readonly stamped: () => void
  /** The entry was written in the place of another node. */
  readonly stoodIn: () => void
  /** The node may have missed writes from this time on; undefined when it has caught up. */
  readonly behind: (since: number | undefined) => void
}

export class Fences {
  readonly #history = new WriteHistory()
  readonly #hash = new KeyHash(random(), random())
  /** No fence from before the write with this number holds. */
  #brokenAt = 0
  #run = ""
  #since = 0
  /** The time of the latest tag version that this node may have lost. */
  #lostAt = -Infinity
  /** The epoch of missing tag versions. It changes when any of them may have been lost, as in a flush or a crash. */
  #era = ""
  /** How many stamps of each group were dropped in this era. */
  #dropped: Uint32Array | undefined
  /**
   * For the missing stamps that were read lately, by their hashes: their group's count when they were first read. They
   * keep that name until they are dropped themselves, so that the stamps of other tags invalidate nothing.
   */
  readonly #pinned = new Lru<number, number>(maxPinned)

  constructor(
    since: number,
    readonly log?: WriteLog | undefined,
    era?: string | undefined
  ) {
    this.restarted(since)
    if (era !== undefined) this.#era = era
  }

  /** Since when it knows of all writes, in milliseconds since the epoch. */
  get since(): number {
    return this.#since
  }

  /** The epoch that the node may keep after a restart. There is none once a tag version was dropped in it. */
  get era(): string | undefined {
    return this.#dropped === undefined ? this.#era : undefined
  }

  /** Names a missing tag version. A client that gets the same name twice knows that the tag was not expired in between. */
  lackOf(key: string): string {
    const hash = this.#hash.ofText(key)
    let count = this.#pinned.use(hash)
    if (count === undefined) {
      count = this.#dropped?.[hash & (groups - 1)] ?? 0
      this.#pinned.set(hash, count)
    }
    return `${this.#era}${count || ""}`
  }

  /** A fence for a value that is loaded from now on: `<since>-<run>-<number of the last write>`. */
  next(since = this.#since): string {
    return `${Math.max(since, this.#lostAt + 1)}-${this.#run}-${this.#history.count}`
  }

  /** The key was stored or deleted by someone who had no fence. */
  written(key: string, isStamp = false): void {
    const { bytes, length } = utf8Of(key)
    this.#history.add(this.#hash.of(bytes, length))
    this.log?.written(bytes, length)
    if (isStamp) this.log?.stamped()
  }

  /** Any key may have been written elsewhere, so no fence that was handed out until now holds. */
  breakAll(): void {
    this.#brokenAt = this.#history.skip()
  }

  /** Keys were written of which the node has no list. */
  unlistedWritten(): void {
    this.breakAll()
    this.log?.allWritten()
  }

  flushed(): void {
    this.unlistedWritten()
    this.#newEra()
  }

  /** The node has lost a tag version, which had invalidated the values that were loaded until `at`. */
  dropped(key: string, at: number): void {
    const hash = this.#hash.ofText(key)
    const group = hash & (groups - 1)
    this.#pinned.delete(hash)
    this.#dropped ??= new Uint32Array(groups)
    this.#dropped[group] = (this.#dropped[group] ?? 0) + 1
    this.log?.stamped()
    this.lostStamps(at)
  }

  /** The node may have lost invalidations that were made up to `at`. */
  lostStamps(at: number): void {
    this.#since = Math.max(this.#since, at + 1)
    this.#lostAt = Math.max(this.#lostAt, at)
  }

  /** Writes may have been missed until then, so that no fence from before holds. */
  restarted(since: number): void {
    this.#since = since
    this.#run = randomName()
    this.#newEra()
  }

  /** Whether nobody has written the key since the fence was handed out here. */
  holds(key: string, fence: string): boolean {
    const [, run, count] = fence.split("-")
    const at = Number(count)
    if (run !== this.#run || !(at >= this.#brokenAt)) return false
    return !this.#history.isWritten(this.#hash.ofText(key), at)
  }

  #newEra(): void {
    this.#era = randomName()
    this.#dropped = undefined
    this.#pinned.clear()
  }
}
