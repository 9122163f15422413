/**
 * The free lists of the allocator `BlockMemory`: its runs of consecutive free blocks, by their length. There is a list
 * for each size class, whose links lie in the runs themselves, and a bitmap of the lists that are not empty, as in the
 * allocator TLSF.
 */

/** Reads and writes the 32-bit words in a free run's first block, which hold its length and its links. */
export interface Words {
  readonly word: (block: number, index: number) => number
  readonly setWord: (block: number, index: number, value: number) => void
}

// The indexes of a free run's words. The first word belongs to `BlockMemory`.
const nextRun = 1
const previousRun = 2
const runLength = 3

/**
 * The size class for a run of `length` blocks. Up to 63 blocks, each length has a class of its own. Beyond that, each
 * doubling of the length has 32 classes.
 */
const classOf = (length: number): number => {
  const shift = Math.max(0, 26 - Math.clz32(length))
  return 32 * shift + (length >>> shift)
}

const classes = classOf(2 ** 24)

/** The most runs that a search looks at in the wanted length's own size class, where a run may be too short. */
const maxTries = 8

export class FreeRuns {
  private readonly memory: Words
  private readonly heads = new Int32Array(classes)
  private readonly bitmap = new Int32Array(classes / 32)

  constructor(memory: Words) {
    this.memory = memory
  }

  /** About the shortest run that has that many blocks or more; 0 if none is found. */
  find(length: number): number {
    const { bitmap, heads, memory } = this
    const sizeClass = classOf(length)
    let run = heads[sizeClass] ?? 0
    for (let tries = 0; run !== 0 && tries < maxTries; tries++, run = memory.word(run, nextRun)) {
      if (memory.word(run, runLength) >= length) return run
    }
    for (let at = sizeClass >>> 5, mask = -2 << (sizeClass & 31); at < bitmap.length; at++, mask = -1) {
      const larger = (bitmap[at] ?? 0) & mask
      if (larger !== 0) return heads[32 * at + 31 - Math.clz32(larger & -larger)] ?? 0
    }
    return 0
  }

  add(run: number, length: number): void {
    const { memory } = this
    const sizeClass = classOf(length)
    const next = this.heads[sizeClass] ?? 0
    memory.setWord(run, runLength, length)
    memory.setWord(run, previousRun, 0)
    memory.setWord(run, nextRun, next)
    if (next !== 0) memory.setWord(next, previousRun, run)
    this.setFirst(sizeClass, run)
  }

  /** Takes a run out of its list, and returns its length. */
  remove(run: number): number {
    const { memory } = this
    const length = memory.word(run, runLength)
    const previous = memory.word(run, previousRun)
    const next = memory.word(run, nextRun)
    if (previous === 0) this.setFirst(classOf(length), next)
    else memory.setWord(previous, nextRun, next)
    if (next !== 0) memory.setWord(next, previousRun, previous)
    return length
  }

  clear(): void {
    this.heads.fill(0)
    this.bitmap.fill(0)
  }

  private setFirst(sizeClass: number, run: number): void {
    const bits = this.bitmap[sizeClass >>> 5] ?? 0
    const bit = 1 << (sizeClass & 31)
    this.heads[sizeClass] = run
    this.bitmap[sizeClass >>> 5] = run === 0 ? bits & ~bit : bits | bit
  }
}
