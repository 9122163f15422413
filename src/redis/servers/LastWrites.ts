/**
 * Records a client's recent writes to one server, so that they can be checked after a failover or restart. Replication
 * does not wait for writes, and a server may start again from an older snapshot: then it lacks the last writes, and
 * answers with the values that they replaced.
 */
import { crc32 as crc32OfBytes } from "node:zlib"
import type { JsonText } from "../../core/model/Wire.ts"
import { crc32 } from "../../core/ring/Ring.ts"

/**
 * For how many milliseconds a confirmed write may still be lost. That is longer than a master that is cut off from its
 * group goes on taking writes: `cluster-node-timeout` in a Cluster, and `min-replicas-max-lag` under Sentinel, both at
 * their defaults.
 */
export const lossWindow = 20_000

/** What a key holds after a write: the checksum of a text, or `deletedChecksum`. */
export type Checksum = number

export const deletedChecksum: Checksum = 0

export const checksumOf = (text: JsonText): Checksum =>
  // Short texts are hashed in JavaScript, since a native call costs as much as hashing a hundred characters.
  (typeof text === "string" && text.length < 100 ? crc32(text) : crc32OfBytes(text) | 0) || 1

/** A write that was confirmed `at` a time in milliseconds since 1970. */
export interface LastWrite {
  readonly checksum: Checksum
  readonly at: number
}

/** The bytes before a key in a chunk: its checksum, and its time. */
const headBytes = 4 + 8

const chunkBytes = 1 << 14

/** The byte that ends a key in a chunk. No UTF-8 text has it. */
const end = 0xff

/**
 * A buffer of recorded writes. They are kept as bytes, because the garbage collector would copy tens of thousands of
 * strings again and again.
 */
class Chunk {
  private readonly bytes: Buffer
  private length = 0
  /** All writes in this chunk were made before this time. It is infinite until `assignTimestamp` closes the chunk. */
  until = Infinity

  constructor(atLeast: number) {
    this.bytes = Buffer.allocUnsafe(Math.max(chunkBytes, atLeast))
  }

  hasRoomFor(bytes: number): boolean {
    return this.length + bytes <= this.bytes.length && this.until === Infinity
  }

  add(key: string, checksum: Checksum, time: number): void {
    const { bytes } = this
    const start = bytes.writeDoubleLE(time, bytes.writeInt32LE(checksum, this.length))
    let at = start
    for (let i = 0; i < key.length; i++) {
      const code = key.charCodeAt(i)
      if (code > 0x7f) {
        at = start + bytes.write(key, start)
        break
      }
      // For short keys, this loop is faster than a native call.
      bytes[at++] = code
    }
    bytes[at++] = end
    this.length = at
  }

  *[Symbol.iterator](): Iterator<readonly [key: string, LastWrite]> {
    for (let start = 0; start < this.length;) {
      const next = this.bytes.indexOf(end, start + headBytes)
      const write = { checksum: this.bytes.readInt32LE(start), at: this.bytes.readDoubleLE(start + 4) }
      yield [this.bytes.toString("utf8", start + headBytes, next), write]
      start = next + 1
    }
  }
}

/** A `flush` that has removed a server's entries. The removed keys are not recorded. */
export interface LastFlush {
  readonly at: number
  /** How often the client has repeated the flush because a server may have lost it. */
  readonly repetitions: number
}

export class LastWrites {
  private chunks: Array<Chunk> = []
  flush: LastFlush | undefined
  /** The time of the latest write, even if that is forgotten. */
  lastAt = -Infinity

  get isEmpty(): boolean {
    return this.chunks.length === 0 && this.flush === undefined
  }

  add(key: string, checksum: Checksum, at: number): void {
    this.lastAt = Math.max(this.lastAt, at)
    const bytes = headBytes + 3 * key.length + 1
    let last = this.chunks.at(-1)
    if (last === undefined || !last.hasRoomFor(bytes)) {
      last = new Chunk(bytes)
      this.chunks.push(last)
    }
    last.add(key, checksum, at)
  }

  /** Closes the open chunks at the time `now`, and returns whether there were any. */
  assignTimestamp(now: number): boolean {
    const undated = this.chunks.filter(({ until }) => until === Infinity)
    for (const chunk of undated) chunk.until = now
    return undated.length > 0
  }

  /** Forgets what was written until `time`, since the server can be trusted not to lose it. */
  forget(time: number): void {
    this.chunks = this.chunks.filter(({ until }) => until > time)
    if (this.flush !== undefined && this.flush.at <= time) this.flush = undefined
  }

  /** Clears the recorded writes, and returns the last one of each key. */
  take(): ReadonlyMap<string, LastWrite> {
    const last = new Map<string, LastWrite>()
    for (const chunk of this.chunks.splice(0)) for (const [key, write] of chunk) last.set(key, write)
    return last
  }
}
