/**
 * SHA-256, as FIPS 180-4 defines it. Keys are made synchronously and on every platform, so neither Web Crypto, which is
 * asynchronous, nor `node:crypto` can be used.
 */

const firstPrimes = (count: number): ReadonlyArray<number> => {
  const primes: Array<number> = []
  for (let next = 2; primes.length < count; next++) {
    if (primes.every((prime) => next % prime !== 0)) primes.push(next)
  }
  return primes
}

/** The first 32 bits of a root's fraction. Only integers are used, since platforms round `Math.cbrt` differently. */
const fractionOfRoot = (prime: number, degree: bigint): number => {
  let root = 0n
  for (let bit = 1n << 35n; bit > 0n; bit >>= 1n) {
    if ((root | bit) ** degree <= BigInt(prime) << (32n * degree)) root |= bit
  }
  return Number(BigInt.asIntN(32, root))
}

/** The constants, and the scratch buffers that all digests share. */
const makeConstants = () => ({
  initial: Int32Array.from(firstPrimes(8), (prime) => fractionOfRoot(prime, 2n)),
  rounds: Int32Array.from(firstPrimes(64), (prime) => fractionOfRoot(prime, 3n)),
  hexOfByte: Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0")),
  encoder: new TextEncoder(),
  buffer: new Uint8Array(1024),
  state: new Int32Array(8),
  schedule: new Int32Array(64)
})

let constants: ReturnType<typeof makeConstants> | undefined

const rotate = (word: number, bits: number): number => (word >>> bits) | (word << (32 - bits))

/** Pads a message to whole blocks of 64 bytes, by a 1 bit, zeros, and its length in bits. Returns the new length. */
const pad = (bytes: Uint8Array, length: number): number => {
  const end = Math.ceil((length + 9) / 64) * 64
  bytes.fill(0, length, end)
  bytes[length] = 0x80
  for (let at = end - 1, bits = length * 8; bits > 0; at--, bits = Math.floor(bits / 256)) bytes[at] = bits % 256
  return end
}

/** The digest of a text's UTF-8 bytes, in hexadecimal digits. */
export const hex = (text: string): string => {
  constants ??= makeConstants()
  const { encoder, initial, hexOfByte, buffer, rounds, schedule, state } = constants
  const maxLength = 3 * text.length + 72
  const bytes = maxLength <= buffer.length ? buffer : new Uint8Array(maxLength)
  const end = pad(bytes, encoder.encodeInto(text, bytes).written)
  const [byte, word] = [(at: number) => bytes[at] ?? 0, (at: number) => schedule[at] ?? 0]
  const part = (at: number) => state[at] ?? 0
  state.set(initial)
  for (let block = 0; block < end; block += 64) {
    for (let at = 0, from = block; at < 16; at++, from += 4)
      schedule[at] = (byte(from) << 24) | (byte(from + 1) << 16) | (byte(from + 2) << 8) | byte(from + 3)
    for (let at = 16; at < 64; at++) {
      const far = word(at - 15)
      const near = word(at - 2)
      const sigma0 = rotate(far, 7) ^ rotate(far, 18) ^ (far >>> 3)
      const sigma1 = rotate(near, 17) ^ rotate(near, 19) ^ (near >>> 10)
      schedule[at] = word(at - 16) + sigma0 + word(at - 7) + sigma1
    }
    let [a, b, c, d, e, f, g, h] = [part(0), part(1), part(2), part(3), part(4), part(5), part(6), part(7)]
    for (let at = 0; at < 64; at++) {
      const choice = (e & f) ^ (~e & g)
      const majority = (a & b) ^ (a & c) ^ (b & c)
      const first = h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + choice + (rounds[at] ?? 0) + word(at)
      const second = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + majority
      h = g
      g = f
      f = e
      e = (d + first) | 0
      d = c
      c = b
      b = a
      a = (first + second) | 0
    }
    const added = [a, b, c, d, e, f, g, h]
    for (let at = 0; at < 8; at++) state[at] = part(at) + (added[at] ?? 0)
  }
  let digits = ""
  for (let at = 0; at < 32; at++) digits += hexOfByte[(part(at >> 2) >>> (24 - 8 * (at % 4))) & 255]
  return digits
}
