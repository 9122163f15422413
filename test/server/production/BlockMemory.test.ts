import { describe, expect, it } from "@effect/vitest"
import * as fc from "fast-check"
import { BlockMemory } from "../../../src/server/production/BlockMemory.ts"
import { prop } from "../../support/prop.ts"
import { randomOf } from "../../support/workloads.ts"

/** A memory whose owner knows what each record begins and ends with. */
const owned = (bytes: number) => {
  const marks = new Map<number, number>()
  const counts = { moved: 0, displaced: 0 }
  const memory = new BlockMemory(bytes, {
    moved: (from, to) => {
      counts.moved++
      marks.set(to, marks.get(from)!).delete(from)
    },
    displaced: (record) => {
      counts.displaced++
      marks.delete(record)
    }
  })
  let mark = 0
  const lastWord = (record: number) => memory.sizeOf(record) / 4 - 1
  const release = (record: number) => {
    const expected = marks.get(record)
    if (memory.word(record, 1) !== expected || memory.word(record, lastWord(record)) !== expected) {
      throw new Error(`the record at ${record} is damaged`)
    }
    marks.delete(record)
    memory.release(record)
  }
  /** Releases what `choose` says until there is room, and makes a record. Its size is a multiple of 4. */
  const add = (size: number, choose: (count: number) => number = () => 0) => {
    const mostUsed = memory.maxUsedFor(size)
    while (memory.used > mostUsed && !memory.hasRunFor(size)) release([...marks.keys()][choose(marks.size)]!)
    const record = memory.allocate(size)
    marks.set(record, ++mark)
    memory.setWord(record, 1, mark)
    memory.setWord(record, lastWord(record), mark)
    return record
  }
  const releaseAll = () => {
    for (const record of [...marks.keys()]) release(record)
    expect(memory.used).toBe(0)
  }
  return { add, counts, memory, release, releaseAll }
}

describe("BlockMemory", () => {
  prop(
    "never gives a block to two records, and joins all that was released",
    [fc.array(fc.tuple(fc.integer({ min: 2, max: 1000 }), fc.nat()), { minLength: 50, maxLength: 200 })],
    ([steps]) => {
      const { add, counts, memory, releaseAll } = owned(302 * 32)
      for (const [words, victim] of steps) add(4 * words, (count) => victim % count)
      releaseAll()
      expect([memory.hasRunFor(300 * 32), memory.canHold(300 * 32 + 1), counts.displaced]).toEqual([true, false, 0])
    },
    { fastCheck: { seed: 58 } }
  )

  it("moves records from one segment to another, and keeps each within one", () => {
    const size = 2 ** 20
    const { add, counts, memory, release, releaseAll } = owned(2 ** 28 + 3.5 * size)
    const records = Array.from({ length: 258 }, () => add(size))
    expect(memory.hasRunFor(size)).toBe(false)
    for (const at of [256, ...Array.from({ length: 14 }, (_, at) => 10 * at)]) release(records[at]!)
    add(4.5 * size)
    expect(counts).toEqual({ moved: 4, displaced: 0 })
    releaseAll()
  })

  it("evicts one record instead of compacting all memory", () => {
    const { add, counts, memory, release, releaseAll } = owned(2 ** 27)
    // The gaps are too far apart to be joined, and too short for any record.
    const gaps = Array.from({ length: 127 }, () => [add(2 ** 20), add(4096)][1]!)
    while (memory.hasRunFor(8192)) add(8192)
    for (const gap of gaps) release(gap)
    memory.release(memory.allocate(400_000))
    expect(counts.displaced).toBe(1)
    expect(counts.moved).toBeLessThan(127)
    releaseAll()
  })

  it("stays nearly full, with few moves, after the memory has turned over thirty times", () => {
    const bytes = 2 ** 22
    const { add, counts, memory, releaseAll } = owned(bytes)
    const random = randomOf(58)
    let records = 0
    for (let allocated = 0; allocated < 30 * bytes; records++) {
      const size = 4 * Math.ceil(2 + 8000 * random())
      add(size, (count) => Math.floor(random() * count))
      allocated += size
    }
    expect(counts.moved / records).toBeLessThan(5)
    expect(counts.displaced).toBe(0)
    expect(32 * memory.used).toBeGreaterThan(0.95 * bytes)
    releaseAll()
  })

  it("numbers the blocks of a memory beyond 64 GiB in 31 bits", () => {
    const { add, memory } = owned(2 ** 38)
    expect(memory.blocksOf(add(256))).toBe(2)
  })
})
