/**
 * Whether a number is already written as Go and JavaScript write it: with the fewest digits that give its float, and of
 * those the closest. Nearly all are, and this takes a fraction of the time of reading and writing one.
 */

/** Powers of ten as floats, and what each of these lacks. */
const powers = Float64Array.from({ length: 128 }, (_, exponent) => Number(`1e${exponent}`))
const rests = powers.map((power, exponent) => Number(10n ** BigInt(exponent) - BigInt(power)))

const bits = new DataView(new ArrayBuffer(8))

/** Far more than the errors of rounding below, in units of the last digit. */
const margin = 1e-6

const upperHalf = (number: number): number => {
  const spread = (2 ** 27 + 1) * number
  return spread - (spread - number)
}

/** What rounding takes from a product, exactly, by Dekker's method. */
const lostOf = (a: number, b: number): number => {
  const upperA = upperHalf(a)
  const upperB = upperHalf(b)
  return upperA * upperB - a * b + upperA * (b - upperB) + (a - upperA) * upperB + (a - upperA) * (b - upperB)
}

/**
 * The digits are `text` from `from` to `to`, perhaps with a point, and count in units of 10 to the power of `-places`.
 * In doubt, the answer is no.
 */
export const isShortest = (text: Uint8Array, from: number, to: number, places: number): boolean => {
  const power = powers[places]
  if (power === undefined) return false
  // Up to 15 digits are exact.
  if (to - from <= 15) return true
  // The digits as a whole number, in two parts that are exact.
  let upper = 0
  let lower = 0
  let scale = 1
  for (let at = from; at < to; at++) {
    const digit = (text[at] ?? 0) - 48
    if (digit < 0) continue
    if (at < to - 8) upper = 10 * upper + digit
    else {
      lower = 10 * lower + digit
      scale *= 10
    }
  }
  upper *= scale
  if (upper >= 1e17) return false
  const guess = (upper + lower) / power
  const missed = upper - guess * power + lower - lostOf(guess, power) - guess * (rests[places] ?? 0)
  const float = guess + missed / power
  // How far the digits are above the float, and how far others could be from it, in units of the last one.
  const above = missed - (float - guess) * power
  bits.setFloat64(0, float)
  bits.setUint32(0, bits.getUint32(0) & 0x7ff00000)
  bits.setUint32(4, 0)
  const powerOfTwo = bits.getFloat64(0)
  const reach = powerOfTwo * power * 2 ** -53
  const last = (text[to - 1] ?? 0) - 48 - above
  // Below a power of two, floats lie closer.
  if (float === powerOfTwo || Math.abs(above) + margin > Math.min(0.5, reach)) return false
  return Math.min(last, 10 - last) > reach + margin
}
