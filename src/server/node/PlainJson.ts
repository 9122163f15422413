/**
 * The fast path of `JsonDocument`, for JSON as `JSON.stringify` usually writes it. It takes less than half the time. It
 * gives up at anything else, valid or not: a blank, an escaped surrogate, a number that may be too large for a float,
 * or more than 30 levels. So it never decides that a text is wrong, and never has to change one.
 *
 * No read may pass the end of the text, where a `DataView` throws. `last` is the last position that has four bytes.
 */

// These are not shared with `JsonDocument`, because V8 would load an imported constant anew for each byte.
const quote = 0x22
const comma = 0x2c
const minus = 0x2d
const point = 0x2e
const zero = 0x30
const nine = 0x39
const colon = 0x3a
const openBracket = 0x5b
const backslash = 0x5c
const closeBracket = 0x5d
const letterE = 0x65
const letterU = 0x75
const openBrace = 0x7b
const closeBrace = 0x7d

// The first four letters of each literal, as a little-endian word.
const trueWord = 0x65757274
const falseWord = 0x736c6166
const nullWord = 0x6c6c756e

const maxLevels = 30

/** A number that has no more digits than this, and no positive exponent, fits a float. */
export const safeDigits = 308

/** Is returned in place of a position when the fast path gives up. */
export const givenUp = -1

/** A table by byte value, with a 1 for each character that completes an escape after a backslash, as in `\n`. */
export const isEscape: Uint8Array = Uint8Array.from({ length: 256 }, (_, byte) =>
  Number('"\\/bfnrt'.includes(String.fromCharCode(byte)))
)

/** The value of each hexadecimal digit, and -1 for other bytes. */
export const hexValues: Int8Array = Int8Array.from({ length: 256 }, (_, byte) =>
  "0123456789abcdef".indexOf(String.fromCharCode(byte).toLowerCase())
)

/** The position after an escape such as `\u00e9`. */
const afterCodeUnit = (text: DataView, from: number, last: number): number => {
  if (from + 2 > last || text.getUint8(from + 1) !== letterU) return givenUp
  let code = 0
  for (let i = 2; i < 6; i++) code = (code << 4) | hexValues[text.getUint8(from + i)]!
  return code < 0 || (code >= 0xd800 && code <= 0xdfff) ? givenUp : from + 6
}

const afterString = (text: DataView, from: number, last: number): number => {
  for (let at = from + 1; at <= last;) {
    // Four bytes are tested at once. Subtracting a constant sets the highest bit of each ASCII byte that is less than
    // the constant. The first subtraction finds control characters and the quote, which the XOR has swapped with the
    // space, and the second finds the backslash. A borrow may flag later bytes too, so only the lowest flag counts.
    const word = text.getInt32(at, true)
    const found = (((word ^ 0x02020202) - 0x21212121) | ((word ^ 0x5c5c5c5c) - 0x01010101)) & ~word & 0x80808080
    if (found === 0) {
      at += 4
      continue
    }
    at += (31 - Math.clz32(found ^ (found - 1))) >>> 3
    const byte = text.getUint8(at)
    if (byte === quote) return at + 1
    if (byte !== backslash || at > last) break
    at = isEscape[text.getUint8(at + 1)] === 1 ? at + 2 : afterCodeUnit(text, at, last)
    if (at === givenUp) break
  }
  return givenUp
}

/** The position after one digit or more. */
const afterDigits = (text: DataView, from: number, last: number): number => {
  let at = from
  while (at <= last && (text.getUint8(at) - zero) >>> 0 < 10) at++
  return at === from ? givenUp : at
}

/**
 * The position after a number. It may stop within a number that the fast path does not read, and the caller then gives
 * up, because no comma or bracket follows.
 */
const afterNumber = (text: DataView, from: number, last: number): number => {
  let at = text.getUint8(from) === minus ? from + 1 : from
  at = text.getUint8(at) === zero ? at + 1 : afterDigits(text, at, last)
  if (at !== givenUp && text.getUint8(at) === point) at = afterDigits(text, at + 1, last)
  if (at === givenUp || at - from > safeDigits) return givenUp
  return text.getUint8(at) === letterE && text.getUint8(at + 1) === minus ? afterDigits(text, at + 2, last) : at
}

const afterLiteral = (text: DataView, at: number, last: number): number => {
  const word = text.getInt32(at, true)
  if (word === trueWord || word === nullWord) return at + 4
  return word === falseWord && at < last && text.getUint8(at + 4) === letterE ? at + 5 : givenUp
}

/**
 * The position after the string, array or object at `from`, or {@link givenUp}. It may also give up in the last
 * three bytes of the text. Unless it gives up, it adds the number of the values inside to `count.parts`.
 */
export const afterPlain = (text: DataView, from: number, count: { parts: number }): number => {
  const last = text.byteLength - 4
  let depth = 0
  // This has a bit for each open level, which is set for an object. The lowest is that of the innermost level.
  let objects = 0
  // Each round reads one value, or opens an array or object.
  for (let at = from, parts = 0; at <= last; parts++) {
    if (objects & 1) {
      at = text.getUint8(at) === quote ? afterString(text, at, last) : givenUp
      if (at === givenUp || at >= last || text.getUint8(at++) !== colon) return givenUp
    }
    const byte = text.getUint8(at)
    if (byte === quote) at = afterString(text, at, last)
    else if (byte === openBrace || byte === openBracket) {
      // In ASCII, each closing bracket comes two after its opening one.
      if (text.getUint8(++at) !== byte + 2) {
        if (++depth > maxLevels) return givenUp
        objects = (objects << 1) | (byte === openBrace ? 1 : 0)
        continue
      }
      at++
    } else if (depth === 0) return givenUp
    else at = byte > nine ? afterLiteral(text, at, last) : afterNumber(text, at, last)
    if (at === givenUp) return givenUp
    for (; ; depth--, objects >>= 1) {
      if (depth === 0) {
        count.parts += parts
        return at
      }
      if (at === last + 4) return givenUp
      const next = text.getUint8(at++)
      if (next === comma) break
      if (next !== (objects & 1 ? closeBrace : closeBracket)) return givenUp
    }
  }
  return givenUp
}
