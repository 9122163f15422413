/**
 * A Bloom filter of keys. A node fills it with the keys that it has written in the place of an absent node, if they are
 * too many to list, and that node drops the matching entries. It never denies a key that was added. Its rate of false
 * positives is 0.03 % after 100,000 additions, 3 % after 500,000, and 14 % after a million.
 */
import { KeyHash } from "../node/KeyHash.ts"

const indexBits = 22

/** The size of a filter. As Base64, it fits into the one MiB that proxies often allow for a request. */
export const filterBytes = 2 ** indexBits / 8

/** Each of these odd numbers turns a key's hash into the index of one bit. */
const multipliers = [0x9e3779b1, 0x85ebca6b, 0xc2b2ae35]

/** All nodes must hash alike, so there is no secret. Keys that are chosen to collide only cause misses. */
const hash = new KeyHash(0, 0)

const indexesOf = (key: string): ReadonlyArray<number> => {
  const ofKey = hash.ofText(key)
  return multipliers.map((multiplier) => Math.imul(ofKey, multiplier) >>> (32 - indexBits))
}

const fromBase64 = (text: string): Uint8Array | undefined => {
  try {
    return Uint8Array.fromBase64(text)
  } catch {
    return undefined
  }
}

export class KeyFilter {
  private readonly bytes: Uint8Array

  constructor(bytes: Uint8Array = new Uint8Array(filterBytes)) {
    this.bytes = bytes
  }

  static decode(text: unknown): KeyFilter | undefined {
    const bytes = typeof text === "string" ? fromBase64(text) : undefined
    return bytes?.length === filterBytes ? new KeyFilter(bytes) : undefined
  }

  encode(): string {
    return this.bytes.toBase64()
  }

  add(key: string): void {
    for (const index of indexesOf(key)) this.#set(index >>> 3, 1 << (index & 7))
  }

  addAll(other: KeyFilter): void {
    for (let at = 0; at < filterBytes; at++) this.#set(at, other.bytes[at] ?? 0)
  }

  mayHave(key: string): boolean {
    return indexesOf(key).every((index) => ((this.bytes[index >>> 3] ?? 0) & (1 << (index & 7))) !== 0)
  }

  #set(at: number, bits: number): void {
    this.bytes[at] = (this.bytes[at] ?? 0) | bits
  }
}
