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

/**
 * The first 32 bits of the fraction of a root. Only integers are used, because platforms round `Math.cbrt` differently.
 */
const fractionOfRoot = (prime: number, degree: bigint): number => {
  let root = 0n
  for (let bit = 1n << 35n; bit > 0n; bit >>= 1n) {
    if ((root | bit) ** degree <= BigInt(prime) << (32n * degree)) root |= bit
  }
  return Number(BigInt.asIntN(32, root))
}

const makeConstants = () => ({
  initial: Int32Array.from(firstPrimes(8), (prime) => fractionOfRoot(prime, 2n)),
  rounds: Int32Array.from(firstPrimes(64), (prime) => fractionOfRoot(prime, 3n))
})

let constants: ReturnType<typeof makeConstants> | undefined

const rotate = (word: number, bits: number): number => (word >>> bits) | (word << (32 - bits))

/** The message in whole blocks of 64 bytes, which end with a 1 bit, zeros, and the message's length in bits. */
const padded = (message: Uint8Array): DataView => {
  const bytes = new Uint8Array(Math.ceil((message.length + 9) / 64) * 64)
  bytes.set(message)
  bytes[message.length] = 0x80
  const view = new DataView(bytes.buffer)
  view.setBigUint64(bytes.length - 8, BigInt(message.length * 8))
  return view
}

/** The digest of a text's UTF-8 bytes, in hexadecimal digits. */
export const hex = (text: string): string => {
  constants ??= makeConstants()
  const { initial, rounds } = constants
  const message = padded(new TextEncoder().encode(text))
  const state = initial.slice()
  const schedule = new Int32Array(64)
  const word = (at: number) => schedule[at] ?? 0
  for (let block = 0; block < message.byteLength; block += 64) {
    for (let at = 0; at < 16; at++) schedule[at] = message.getInt32(block + 4 * at)
    for (let at = 16; at < 64; at++) {
      const [far, near] = [word(at - 15), word(at - 2)]
      const sigma0 = rotate(far, 7) ^ rotate(far, 18) ^ (far >>> 3)
      const sigma1 = rotate(near, 17) ^ rotate(near, 19) ^ (near >>> 10)
      schedule[at] = word(at - 16) + sigma0 + word(at - 7) + sigma1
    }
    let [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = state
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
    for (const [at, added] of [a, b, c, d, e, f, g, h].entries()) state[at] = (state[at] ?? 0) + added
  }
  return Array.from(state, (part) => (part >>> 0).toString(16).padStart(8, "0")).join("")
}
