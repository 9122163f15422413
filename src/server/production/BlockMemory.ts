/**
 * Memory for records of any size, outside the JavaScript heap. A record is a chain of blocks of one size, so that
 * whatever is released fits whatever comes next, and nothing is ever moved. Chains are reused as they were released:
 * the blocks of most records lie side by side and are copied at once.
 */

import { Buffer } from "node:buffer"

const blockBytes = 96

const wordsInBlock = blockBytes / 4

const timesInBlock = blockBytes / 8

/** The memory of a block with its place in a chain. */
export const blockCost = blockBytes + 4

/** A segment has 2 to the power of this many blocks, 48 MiB. */
const segmentBits = 19

const placeMask = 2 ** segmentBits - 1

class Segment {
  readonly words: Int32Array
  readonly times: Float64Array
  readonly bytes: Buffer
  /** The next block of each block's chain. */
  readonly next: Int32Array

  constructor(blocks: number) {
    // The system provides the memory when it is first written to.
    const memory = new ArrayBuffer(blocks * blockBytes)
    this.words = new Int32Array(memory)
    this.times = new Float64Array(memory)
    this.bytes = Buffer.from(memory)
    this.next = new Int32Array(blocks)
  }
}

/** Blocks are numbered from 1; 0 is none. */
export class BlockMemory {
  private segments: Array<Segment> = []
  /** The released blocks, as one chain. */
  private released = 0
  private releasedCount = 0
  /** The first block that was never used. */
  private fresh = 1
  /** For records whose blocks do not lie side by side. */
  private joined = Buffer.alloc(0)

  /** `capacity` is the number of blocks. */
  constructor(readonly capacity: number) {}

  /** How many blocks are free. */
  get free(): number {
    return this.releasedCount + this.capacity - this.fresh + 1
  }

  /** How many bytes have been taken from the system. */
  get taken(): number {
    return (this.fresh - 1) * blockCost
  }

  /** How many blocks a record of that many bytes takes. */
  static blocksFor(bytes: number): number {
    return Math.max(1, Math.ceil(bytes / blockBytes))
  }

  /** The first block of a new chain. There must be that many free ones. */
  allocate(count: number): number {
    let first = 0
    let last = 0
    for (let i = 0; i < count; i++) {
      const block = this.takeBlock()
      if (last === 0) first = block
      else this.link(last, block)
      last = block
    }
    return first
  }

  /** Releases a chain of that many blocks. */
  release(first: number, count: number): void {
    let last = first
    for (let i = 1; i < count; i++) last = this.next(last)
    this.link(last, this.released)
    this.released = first
    this.releasedCount += count
  }

  /** Releases everything, and returns the memory to the system. */
  clear(): void {
    this.segments = []
    this.released = 0
    this.releasedCount = 0
    this.fresh = 1
  }

  /** A number of 32 bits in a block. */
  word(block: number, index: number): number {
    return this.segment(block).words[(block & placeMask) * wordsInBlock + index] ?? 0
  }

  setWord(block: number, index: number, value: number): void {
    this.segment(block).words[(block & placeMask) * wordsInBlock + index] = value
  }

  /** A number of 64 bits in a block; its index counts in 8 bytes. */
  time(block: number, index: number): number {
    return this.segment(block).times[(block & placeMask) * timesInBlock + index] ?? 0
  }

  setTime(block: number, index: number, value: number): void {
    this.segment(block).times[(block & placeMask) * timesInBlock + index] = value
  }

  /**
   * Part of a record. Valid until the next call or change: it is the memory itself where the blocks lie side by side.
   */
  read(first: number, offset: number, length: number): Uint8Array {
    let whole: Buffer | undefined
    let done = 0
    this.forRuns(first, offset, length, (bytes) => {
      if (bytes.length === length) whole = bytes
      else {
        whole ??= this.join(length)
        whole.set(bytes, done)
        done += bytes.length
      }
    })
    return whole ?? Buffer.alloc(0)
  }

  private join(length: number): Buffer {
    // The system provides memory when it is first written to.
    if (this.joined.length < length) this.joined = Buffer.allocUnsafeSlow(2 * length)
    return this.joined.subarray(0, length)
  }

  /** Whether part of a record is the first `length` of these bytes. */
  equals(first: number, offset: number, bytes: Uint8Array, length: number): boolean {
    if (offset + length > blockBytes) {
      return Buffer.compare(this.read(first, offset, length), bytes.subarray(0, length)) === 0
    }
    const memory = this.segment(first).bytes
    const start = (first & placeMask) * blockBytes + offset
    for (let i = 0; i < length; i++) if (memory[start + i] !== bytes[i]) return false
    return true
  }

  write(first: number, offset: number, bytes: Uint8Array): void {
    let done = 0
    this.forRuns(first, offset, bytes.length, (run) => {
      run.set(run.length === bytes.length ? bytes : bytes.subarray(done, done + run.length))
      done += run.length
    })
  }

  /** Visits part of a record in pieces that lie side by side. */
  private forRuns(first: number, offset: number, length: number, visit: (run: Buffer) => void): void {
    let block = first
    let from = offset
    for (; from >= blockBytes; from -= blockBytes) block = this.next(block)
    for (let left = length; left > 0; ) {
      const { bytes, next } = this.segment(block)
      const start = (block & placeMask) * blockBytes + from
      let room = blockBytes - from
      let following = next[block & placeMask] ?? 0
      while (room < left && following === block + 1 && (following & placeMask) !== 0) {
        block = following
        following = next[block & placeMask] ?? 0
        room += blockBytes
      }
      const taken = Math.min(room, left)
      visit(bytes.subarray(start, start + taken))
      left -= taken
      block = following
      from = 0
    }
  }

  private takeBlock(): number {
    if (this.released === 0) {
      const block = this.fresh++
      if (this.segments.length <= block >>> segmentBits) this.grow()
      return block
    }
    const block = this.released
    this.released = this.next(block)
    this.releasedCount--
    return block
  }

  private grow(): void {
    const blocks = this.capacity + 1 - (this.segments.length << segmentBits)
    this.segments.push(new Segment(Math.min(2 ** segmentBits, blocks)))
  }

  private next(block: number): number {
    return this.segment(block).next[block & placeMask] ?? 0
  }

  private link(block: number, next: number): void {
    this.segment(block).next[block & placeMask] = next
  }

  private segment(block: number): Segment {
    const segment = this.segments[block >>> segmentBits]
    if (segment === undefined) throw new RangeError(`no block ${block}`)
    return segment
  }
}
