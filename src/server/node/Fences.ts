/**
 * What a node knows of its last writes: whether a key was written since a fence was handed out. The value that a
 * program loaded meanwhile may then be an old one.
 *
 * It keeps a number for each group of keys, and no list of keys. If another key of the group was written, a value is
 * refused for nothing, and loaded once more.
 */
import { KeyHash } from "./KeyHash.js"

const groups = 65_536

const encoder = new TextEncoder()

const random = (): number => crypto.getRandomValues(new Int32Array(1))[0] ?? 0

const randomName = (): string => crypto.randomUUID().slice(0, 8)

/** Is told of each write before it is answered. */
export interface WriteLog {
  /** The key's first `length` bytes. */
  readonly written: (key: Uint8Array, length: number) => void
  readonly allWritten: () => void
  /** The entry that was written is a stamp. */
  readonly stamped: () => void
}

export class Fences {
  /** The number of the last write of each group, in the order of all writes. */
  readonly #written = new Float64Array(groups)
  readonly #hash = new KeyHash(random(), random())
  #scratch = new Uint8Array(1024)
  #count = 0
  #flushedAt = 0
  #run = ""
  #since = 0
  /** The latest stamp that was dropped. */
  #lostAt = -Infinity
  /** Another one whenever any stamp may have been lost. */
  #era = ""
  /** How many stamps of each group were dropped in this era. */
  #dropped: Uint32Array | undefined

  constructor(
    since: number,
    private readonly log?: WriteLog | undefined,
    era?: string | undefined
  ) {
    this.restarted(since)
    if (era !== undefined) this.#era = era
  }

  /** Since when it knows of all writes, in milliseconds since the epoch. */
  get since(): number {
    return this.#since
  }

  /** The era in which its next run may go on. */
  get era(): string | undefined {
    return this.#dropped === undefined ? this.#era : undefined
  }

  /** Names the lack of a stamp. Whoever finds the same name twice knows that there was no stamp in between. */
  lackOf(key: string): string {
    return `${this.#era}${this.#dropped?.[this.#groupOf(key)] || ""}`
  }

  /** A fence for a value that is loaded from now on: `<since>-<run>-<number of the last write>`. */
  next(since = this.#since): string {
    return `${Math.max(since, this.#lostAt + 1)}-${this.#run}-${this.#count}`
  }

  /** The key was stored or deleted by someone who had no fence. */
  written(key: string, isStamp = false): void {
    const length = this.#encode(key)
    this.#written[this.#hash.of(this.#scratch, length) & (groups - 1)] = ++this.#count
    this.log?.written(this.#scratch, length)
    if (isStamp) this.log?.stamped()
  }

  flushed(): void {
    this.#flushedAt = ++this.#count
    this.#newEra()
    this.log?.allWritten()
  }

  /** A stamp is gone that had ended what was loaded until then. */
  dropped(key: string, at: number): void {
    const group = this.#groupOf(key)
    this.#dropped ??= new Uint32Array(groups)
    this.#dropped[group] = (this.#dropped[group] ?? 0) + 1
    this.log?.stamped()
    this.lostStamps(at)
  }

  /** Stamps from until then may be lost. */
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
    if (run !== this.#run || !(at >= this.#flushedAt)) return false
    return at >= (this.#written[this.#groupOf(key)] ?? 0)
  }

  #newEra(): void {
    this.#era = randomName()
    this.#dropped = undefined
  }

  #groupOf(key: string): number {
    // First, since it may replace the buffer.
    const length = this.#encode(key)
    return this.#hash.of(this.#scratch, length) & (groups - 1)
  }

  /** Puts the key into {@link #scratch}, and returns how many bytes it takes there. */
  #encode(key: string): number {
    if (this.#scratch.length < 3 * key.length) this.#scratch = new Uint8Array(6 * key.length)
    return encoder.encodeInto(key, this.#scratch).written
  }
}
