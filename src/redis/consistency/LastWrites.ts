/**
 * What a client has written a moment ago. Replication does not wait for writes, and a server may start again from an
 * older snapshot: then it lacks the last ones, and answers with what they replaced. Whenever that is possible, these
 * keys are doubtful: each is compared with what was written before it is used, and removed if it is something else.
 */
import { crc32 as crc32OfBytes } from "node:zlib"
import type { JsonText } from "../../model/Wire.js"
import { crc32 } from "../../ring/Ring.js"

/** Longer than a server that is cut off from its group goes on taking writes, in milliseconds. */
export const lossWindow = 20_000

/** What a key holds after a write: the checksum of a text, or `nothing`. */
export type Content = number

/** After a delete. */
export const nothing: Content = 0

export const contentOf = (text: JsonText): Content =>
  // A native call costs as much as a hundred characters.
  (typeof text === "string" && text.length < 100 ? crc32(text) : crc32OfBytes(text) | 0) || 1

/** Whether the server that has just answered for a key is none of those that may have lost writes. */
export type IsSpared = (key: string) => boolean

/** With more doubts open than this, no key is spared: each keeps a map of slots. */
const mostOpen = 8

/** The size of a chunk, in bytes. */
const size = 1 << 14

/** Ends a key: no UTF-8 text has this byte. */
const end = 0xff

/**
 * Writes of up to five seconds as bytes: the garbage collector would copy tens of thousands of strings again and again.
 */
class Chunk {
  private readonly bytes: Buffer
  private length = 0

  constructor(
    readonly since: number,
    atLeast: number
  ) {
    this.bytes = Buffer.allocUnsafe(Math.max(size, atLeast))
  }

  hasRoomFor(bytes: number, now: number): boolean {
    return this.length + bytes <= this.bytes.length && now < this.since + 5000
  }

  add(key: string, content: Content): void {
    const { bytes } = this
    const start = bytes.writeInt32LE(content, this.length)
    let at = start
    for (let i = 0; i < key.length; i++) {
      const code = key.charCodeAt(i)
      if (code > 0x7f) {
        at = start + bytes.write(key, start)
        break
      }
      // For short keys, faster than a native call.
      bytes[at++] = code
    }
    bytes[at++] = end
    this.length = at
  }

  *[Symbol.iterator](): Iterator<readonly [key: string, content: Content]> {
    for (let start = 0; start < this.length; ) {
      const next = this.bytes.indexOf(end, start + 4)
      yield [this.bytes.toString("utf8", start + 4, next), this.bytes.readInt32LE(start)]
      start = next + 1
    }
  }
}

export class LastWrites {
  private chunks: Array<Chunk> = []
  private last: Chunk | undefined
  private readonly doubtful = new Map<string, Content>()
  /** Of each doubt since no key was doubtful. */
  private open: Array<IsSpared> = []
  /** How often a server may have lost writes. */
  doubts = 0

  /** A write is sent. */
  add(key: string, content: Content, now: number): void {
    const bytes = 4 + 3 * key.length + 1
    if (this.last === undefined || !this.last.hasRoomFor(bytes, now)) {
      this.last = new Chunk(now, bytes)
      this.chunks.push(this.last)
      while ((this.chunks[1]?.since ?? now) <= now - lossWindow) this.chunks.shift()
    }
    this.last.add(key, content)
  }

  /** A server may have lost writes. */
  doubt(isSpared: IsSpared): void {
    this.doubts++
    if (this.doubtful.size === 0) this.open = []
    if (this.open.length <= mostOpen) this.open.push(isSpared)
    for (const chunk of this.chunks) for (const [key, content] of chunk) this.doubtful.set(key, content)
    this.chunks = []
    this.last = undefined
  }

  /** What a doubtful key should hold; undefined for all other keys. */
  expected(key: string): Content | undefined {
    return this.doubtful.size === 0 ? undefined : this.doubtful.get(key)
  }

  /** Whether no write of a doubtful key was lost: if it holds something else, another process has written that. */
  isSpared(key: string): boolean {
    return this.open.length <= mostOpen && this.open.every((isSpared) => isSpared(key))
  }

  /** Some doubtful keys, or all if there are fewer. */
  some(count: number): ReadonlyArray<string> {
    const keys: Array<string> = []
    for (const key of this.doubtful.keys()) {
      if (keys.length === count) break
      keys.push(key)
    }
    return keys
  }

  /** What a doubtful key holds is known. A server may lose that, too. */
  settle(key: string, content: Content, now: number): void {
    if (this.doubtful.delete(key)) this.add(key, content, now)
  }
}
