import { describe, expect, it } from "@effect/vitest"
import { FastCheck as fc } from "effect"
import { BlockMemory } from "../../src/server/production/BlockMemory.js"

const blockBytes = 96

/** In how many pieces a record is copied when it is read. */
const runsOf = (memory: BlockMemory, first: number, blocks: number) => {
  let runs = 0
  Reflect.get(memory, "forRuns").call(memory, first, 0, blocks * blockBytes, () => runs++)
  return runs
}

describe("BlockMemory", () => {
  it.prop(
    "never gives a block to two records, and joins all that was released",
    [fc.array(fc.tuple(fc.integer({ min: 1, max: 120 }), fc.nat()), { minLength: 50, maxLength: 200 })],
    ([steps]) => {
      const memory = new BlockMemory(300)
      const records: Array<{ first: number; bytes: Buffer }> = []
      const release = (at: number) => {
        const [{ bytes, first }] = records.splice(at, 1) as [(typeof records)[number]]
        expect(bytes.equals(memory.read(first, 0, bytes.length))).toBe(true)
        memory.release(first)
      }
      for (const [i, [blocks, victim]] of steps.entries()) {
        while (!memory.hasRoomFor(blocks)) release(victim % records.length)
        const record = { first: memory.allocate(blocks), bytes: Buffer.alloc(blocks * blockBytes, `${i},`) }
        memory.write(record.first, 0, record.bytes)
        records.push(record)
      }
      while (records.length > 0) release(0)
      expect(memory.used).toBe(0)
      expect(runsOf(memory, memory.allocate(300), 300)).toBe(1)
    },
    { fastCheck: { seed: 58 } }
  )

  it("splits a record where two segments meet, and frees both parts", () => {
    const segment = 2 ** 19
    const memory = new BlockMemory(segment + 9)
    memory.allocate(segment - 11)
    const bytes = Buffer.alloc(20 * blockBytes, "0123456")
    for (let round = 0; round < 2; round++) {
      const first = memory.allocate(20)
      memory.write(first, 0, bytes)
      expect(bytes.equals(memory.read(first, 0, bytes.length))).toBe(true)
      expect(memory.hasRoomFor(1)).toBe(false)
      memory.release(first)
      expect(memory.used).toBe(segment - 11)
    }
  })

  it("keeps records in few runs after the memory has turned over a hundred times", () => {
    const memory = new BlockMemory(100_000)
    const random = fc.sample(fc.noBias(fc.nat()), { seed: 58, numRuns: 10_007 })
    const records: Array<readonly [first: number, blocks: number]> = []
    for (let i = 0, allocated = 0; allocated < 100 * memory.capacity; i++) {
      const blocks = 1 + ((random[i % random.length] ?? 0) % 400)
      while (!memory.hasRoomFor(blocks)) {
        const [[first = 0] = []] = records.splice((random[(7 * i + 1) % random.length] ?? 0) % records.length, 1)
        memory.release(first)
      }
      records.push([memory.allocate(blocks), blocks])
      allocated += blocks
    }
    const runs = records.reduce((sum, [first, blocks]) => sum + runsOf(memory, first, blocks), 0)
    expect(runs / records.length).toBeLessThan(2.5)
    expect(memory.used).toBeGreaterThan(0.97 * memory.capacity)
  })
})
