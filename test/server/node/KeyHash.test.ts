import { describe, expect, it } from "@effect/vitest"
import { KeyHash } from "../../../src/server/node/KeyHash.ts"

const secret = [0x03020100, 0x07060504] as const

describe("the hash of keys", () => {
  it("is HalfSipHash-1-3", () => {
    // The figures with which Linux checks its own, for the bytes 0, 1, 2 and so on.
    const expected = [0x5814c896, 0xe7e864ca, 0xbc4b0e30, 0x01539939, 0x7e059ea6, 0x88e3d89b, 0xa0080b65, 0x9d38d9d6]
    const bytes = Uint8Array.from({ length: 64 }, (_, i) => i)
    const hash = new KeyHash(...secret)
    expect(expected.map((_, length) => hash.of(bytes, length) >>> 0)).toEqual(expected)
    expect(hash.of(bytes, 63) >>> 0).toBe(0x87178304)
  })

  it("spreads the keys of one bucket over many if any bit of the secret changes", () => {
    const buckets = 1024
    const bucketOf = (hash: KeyHash, key: string) => hash.of(Buffer.from(key), key.length) & (buckets - 1)
    const hash = new KeyHash(...secret)
    const keys = Array.from({ length: 100_000 }, (_, i) => `user:${i}`).filter((key) => bucketOf(hash, key) === 7)
    expect(keys.length).toBeGreaterThan(50)
    for (let bit = 0; bit < 64; bit++) {
      const [low, high] = secret
      const other = bit < 32 ? new KeyHash(low ^ (1 << bit), high) : new KeyHash(low, high ^ (1 << (bit - 32)))
      expect(new Set(keys.map((key) => bucketOf(other, key))).size, `bit ${bit}`).toBeGreaterThan(0.8 * keys.length)
    }
  })
})
