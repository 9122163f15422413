/**
 * A keyed hash, which cannot be predicted without its secret. Clients choose their keys, and could otherwise choose
 * thousands that share a bucket. HalfSipHash-1-3, as Linux uses it for its tables.
 */

const rotated = (word: number, bits: number): number => (word << bits) | (word >>> (32 - bits))

const encoder = new TextEncoder()

let scratch = new Uint8Array(1024)

/**
 * Encodes a key as UTF-8, into a reused buffer. The result is the first `length` of `bytes`, and is valid until the
 * next call.
 */
export const utf8Of = (key: string): { readonly bytes: Uint8Array; readonly length: number } => {
  if (scratch.length < 3 * key.length) scratch = new Uint8Array(6 * key.length)
  return { bytes: scratch, length: encoder.encodeInto(key, scratch).written }
}

/** Hashes have 32 bits. `low` and `high` are the halves of the 64-bit secret. */
export class KeyHash {
  private readonly low: number
  private readonly high: number
  private v0 = 0
  private v1 = 0
  private v2 = 0
  private v3 = 0

  constructor(low: number, high: number) {
    this.low = low
    this.high = high
  }

  of(bytes: Uint8Array, length: number): number {
    const { high, low } = this
    this.v0 = low
    this.v1 = high
    this.v2 = low ^ 0x6c796765
    this.v3 = high ^ 0x74656462
    const whole = length & ~3
    let at = 0
    for (; at < whole; at += 4) {
      const word = (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16)
      this.mix(word | ((bytes[at + 3] ?? 0) << 24))
    }
    let last = length << 24
    for (; at < length; at++) last |= (bytes[at] ?? 0) << (8 * (at - whole))
    this.mix(last)
    this.v2 ^= 0xff
    this.mix(0)
    this.mix(0)
    this.mix(0)
    return this.v1 ^ this.v3
  }

  ofText(key: string): number {
    const { bytes, length } = utf8Of(key)
    return this.of(bytes, length)
  }

  private mix(word: number): void {
    let { v0, v1, v2, v3 } = this
    v3 ^= word
    v0 = (v0 + v1) | 0
    v1 = rotated(v1, 5) ^ v0
    v0 = rotated(v0, 16)
    v2 = (v2 + v3) | 0
    v3 = rotated(v3, 8) ^ v2
    v0 = (v0 + v3) | 0
    v3 = rotated(v3, 7) ^ v0
    v2 = (v2 + v1) | 0
    v1 = rotated(v1, 13) ^ v2
    v2 = rotated(v2, 16)
    this.v0 = v0 ^ word
    this.v1 = v1
    this.v2 = v2
    this.v3 = v3
  }
}
