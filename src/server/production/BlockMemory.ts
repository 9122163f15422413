/**
 * Memory for records of any size, outside the JavaScript heap. A record is a chain of blocks of one size, so that
 * whatever is released fits whatever comes next, and nothing is ever moved.
 *
 * A record is read fastest if its blocks lie side by side, in one run. So released runs are joined with their free
 * neighbours, and a record takes about the shortest free run that holds it whole.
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

/** Up to this share of the blocks stays free so that records need not be split. */
const slack = 1 / 64

/** The words of a free run's first block that link it with the other runs of its size class. */
const nextRun = 0
const previousRun = 1

/** Runs of up to 15 blocks have a size class for each length. Beyond that, each doubling has eight classes. */
const classOf = (length: number): number => {
  const shift = Math.max(0, 28 - Math.clz32(length))
  return 8 * shift + (length >>> shift)
}

/** A search looks at no more runs of a class that holds both shorter and longer ones than it needs. */
const mostTries = 8

class Segment {
  readonly words: Int32Array
  readonly times: Float64Array
  readonly bytes: Buffer
  /** The next block of each block's chain. The first and the last block of a free run have its negative length. */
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
  /** The first free run of each size class. No run reaches from one segment into the next. */
  private readonly runs = new Int32Array(classOf(2 ** segmentBits) + 1)
  private usedCount = 0
  /** The highest block that was ever used. */
  private highest = 0
  /** For records whose blocks do not lie side by side. */
  private joined = Buffer.alloc(0)

  /** `capacity` is the number of blocks. */
  constructor(readonly capacity: number) {}

  /** How many blocks hold records. */
  get used(): number {
    return this.usedCount
  }

  /** How many bytes have been taken from the system. */
  get taken(): number {
    return this.highest * blockCost
  }

  /** How many blocks a record of that many bytes takes. */
  static blocksFor(bytes: number): number {
    return Math.max(1, Math.ceil(bytes / blockBytes))
  }

  /** Whether nothing more should be released for a record of that many blocks. */
  hasRoomFor(count: number): boolean {
    const { capacity, usedCount } = this
    const spare = capacity - usedCount - count
    return spare >= 0 && (spare >= slack * capacity || usedCount === 0 || this.runFor(count) !== 0)
  }

  /** The first block of a new chain. There must be that many free ones. */
  allocate(count: number): number {
    let first = 0
    let last = 0
    for (let left = count; left > 0; ) {
      const run = this.runFor(left) || this.longRun()
      const length = this.removeRun(run)
      const taken = Math.min(length, left)
      if (taken < length) this.addRun(run + taken, length - taken)
      if (last === 0) first = run
      else this.link(last, run)
      last = run + taken - 1
      const { next } = this.segment(run)
      for (let block = run; block < last; block++) next[block & placeMask] = block + 1
      this.link(last, 0)
      this.highest = Math.max(this.highest, last)
      left -= taken
    }
    this.usedCount += count
    return first
  }

  /** Releases a chain. */
  release(first: number): void {
    for (let start = first; start !== 0; ) {
      const { next } = this.segment(start)
      let end = start + 1
      while (next[(end - 1) & placeMask] === end && (end & placeMask) !== 0) end++
      const following = this.next(end - 1)
      this.usedCount -= end - start
      const before = (start & placeMask) === 0 ? 0 : this.next(start - 1)
      if (before < 0) start -= this.removeRun(start + before)
      if ((end & placeMask) !== 0 && end <= this.capacity && this.next(end) < 0) end += this.removeRun(end)
      this.addRun(start, end - start)
      start = following
    }
  }

  /** Releases everything, and returns the memory to the system. */
  clear(): void {
    this.segments = []
    this.runs.fill(0)
    this.usedCount = 0
    this.highest = 0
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

  /** A short free run that has that many blocks or more; 0 if none is found. */
  private runFor(count: number): number {
    const { runs } = this
    const own = classOf(count)
    for (let run = runs[own] ?? 0, tries = 0; run !== 0 && tries < mostTries; run = this.word(run, nextRun), tries++) {
      if (-this.next(run) >= count) return run
    }
    for (let larger = own + 1; larger < runs.length; larger++) if (runs[larger] !== 0) return runs[larger] ?? 0
    return this.grow() ? this.runFor(count) : 0
  }

  /** A free run of the highest size class that has one. */
  private longRun(): number {
    const { runs } = this
    let sizeClass = runs.length - 1
    while (runs[sizeClass] === 0) sizeClass--
    return runs[sizeClass] ?? 0
  }

  private addRun(run: number, length: number): void {
    const sizeClass = classOf(length)
    const next = this.runs[sizeClass] ?? 0
    this.link(run, -length)
    this.link(run + length - 1, -length)
    this.setWord(run, previousRun, 0)
    this.setWord(run, nextRun, next)
    if (next !== 0) this.setWord(next, previousRun, run)
    this.runs[sizeClass] = run
  }

  /** Takes a free run out of its size class, and returns its length. */
  private removeRun(run: number): number {
    const length = -this.next(run)
    const previous = this.word(run, previousRun)
    const next = this.word(run, nextRun)
    if (previous === 0) this.runs[classOf(length)] = next
    else this.setWord(previous, nextRun, next)
    if (next !== 0) this.setWord(next, previousRun, previous)
    return length
  }

  /** Adds a segment as one free run. Returns false if the capacity allows no more. */
  private grow(): boolean {
    const start = this.segments.length * 2 ** segmentBits
    const end = Math.min(start + 2 ** segmentBits, this.capacity + 1)
    if (end <= start) return false
    this.segments.push(new Segment(end - start))
    const first = Math.max(1, start)
    this.addRun(first, end - first)
    return true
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
