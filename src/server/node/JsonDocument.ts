/**
 * Reads JSON, and writes it as Go's `encoding/json` does: `<`, `>`, `&`, U+2028 and U+2029 escaped, lone surrogates
 * lost, and the members of objects sorted by their names. It makes no objects of the values, which could take fifty
 * times the memory of the text.
 */

import type { JsonText } from "../../model/Wire.js"
import { isShortest } from "./ShortestNumber.js"

const codeOf = (character: string): number => character.charCodeAt(0)

const quote = codeOf('"')
const backslash = codeOf("\\")
const colon = codeOf(":")
const comma = codeOf(",")
const minus = codeOf("-")
const plus = codeOf("+")
const point = codeOf(".")
const zero = codeOf("0")
const openBrace = codeOf("{")
const closeBrace = codeOf("}")
const openBracket = codeOf("[")
const closeBracket = codeOf("]")
const letterE = codeOf("e")
const letterU = codeOf("u")

const tableOf = (has: (byte: number) => boolean): Uint8Array =>
  Uint8Array.from({ length: 256 }, (_, byte) => (has(byte) ? 1 : 0))

/** The bytes of a string that stay as they are. U+2028 and U+2029 begin with 0xe2. */
const isPlain = tableOf((byte) => byte >= 0x20 && byte !== 0xe2 && !'"\\<>&'.includes(String.fromCharCode(byte)))

const isBlank = tableOf((byte) => " \t\r\n".includes(String.fromCharCode(byte)))

const isDigit = tableOf((byte) => byte >= zero && byte < zero + 10)

/** The characters that Go escapes, because web pages could take them for markup. */
const isForbidden = tableOf((byte) => "<>&".includes(String.fromCharCode(byte)))

/** The letters after a backslash that stay as they are. */
const isKept = tableOf((byte) => '"\\bfnrt'.includes(String.fromCharCode(byte)))

/** The characters that have a letter of their own after a backslash, and these letters. */
const escaped = '"\\\b\f\n\r\t'
const letters = '"\\bfnrt'

const encoder = new TextEncoder()

const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

/** How Go writes the characters that it escapes. */
const escapes = new Map(
  [...Array.from({ length: 0x20 }, (_, code) => code), ...[...'"\\<>&\u2028\u2029'].map(codeOf)].map((code) => {
    const letter = letters[escaped.indexOf(String.fromCharCode(code))]
    return [code, encoder.encode(`\\${letter ?? `u${code.toString(16).padStart(4, "0")}`}`)] as const
  })
)

const unescaped = new Map(
  [...'"\\/bfnrt'].map((letter, i) => [codeOf(letter), codeOf('"\\/\b\f\n\r\t'[i] ?? "")] as const)
)

const hexDigits = "0123456789abcdefABCDEF"

const hexCodes = encoder.encode(hexDigits)

const words = new Map(["true", "false", "null"].map((word) => [codeOf(word), encoder.encode(word)] as const))

/** Numbers that begin so are written with an exponent. */
const tiny = encoder.encode("0.000000")

/** Go refuses more levels. */
const maxDepth = 10_000

/** The memory of rows that is kept for the next document, in bytes: more is given back. */
const keptRows = 1024 * 1024

/** Thrown while a document is read, to end that. */
const notJson = new Error("not JSON")
const tooDeep = new Error("too deep")

/** Rows of four numbers, in memory that grows with them. */
class Rows {
  private numbers = new Int32Array(256)
  count = 0

  add(a: number, b: number, c: number, d: number): number {
    const at = 4 * this.count
    if (at === this.numbers.length) {
      // The system provides memory when it is first written to, and few steps leave little garbage.
      const larger = new Int32Array(8 * at)
      larger.set(this.numbers)
      this.numbers = larger
    }
    const { numbers } = this
    numbers[at] = a
    numbers[at + 1] = b
    numbers[at + 2] = c
    numbers[at + 3] = d
    return this.count++
  }

  get(row: number, column: number): number {
    return this.numbers[4 * row + column] ?? 0
  }

  set(row: number, column: number, value: number): void {
    this.numbers[4 * row + column] = value
  }

  clear(): void {
    this.count = 0
    if (this.numbers.byteLength > keptRows) this.numbers = new Int32Array(256)
  }
}

/** The columns of an array or object that has not ended. */
const isObject = 0
const firstMember = 1
const currentMember = 2
/** One of 256, by its names. */
const kindOf = 3

/** The columns of a member, of a sorted member, and of an object with sorted members. */
const start = 0
const end = 1
/** The number of objects with sorted members before it. */
const objectsBefore = 2
/** Of a member, the one after it. */
const next = 3
/** Of a sorted member, the number of objects with sorted members before its end. */
const objectsUpTo = 3
/** Of an object, the first of its sorted members. */
const firstSorted = 3

/** Up to this many members are sorted by insertion. */
const fewMembers = 16

/** Up to this many, their order is remembered. */
const manyMembers = 256

const notAscii = /[^\0-\x7f]/

/** How much of the text is read ahead for its numbers, in bytes. */
const readAhead = 1024

/** From this length on, a system's copy is faster than one of our own. */
const longPiece = 128

/** The JSON text of a member's name. */
export const nameOf = (name: string): Uint8Array => encoder.encode(JSON.stringify(name))

/** A member of a document or of one of its members; 0 is the document itself. */
export type Place = number

/** One document at a time. The bytes that its methods return are valid until the next one is read. */
export class JsonDocument {
  /** How many values it has, on all levels. */
  parts = 0
  private readonly scratch = new Uint8Array(4096)
  private text: Uint8Array = this.scratch
  private at = 0
  private end = 0
  /** The document as Go writes it, except for the order of members. There is always room for the rest of the text. */
  private written = new Uint8Array(4096)
  private length = 0
  private arranged = new Uint8Array(0)
  /** The same two, to read and write four bytes at once. */
  private writtenWords = new DataView(this.written.buffer)
  private arrangedWords = new DataView(this.arranged.buffer)
  private ahead = ""
  private aheadFrom = 0
  private aheadTo = 0
  private readonly open = new Rows()
  private readonly members = new Rows()
  /** The objects whose members came in another order, inner ones first. */
  private readonly objects = new Rows()
  private readonly sorted = new Rows()
  /** How the last object of each kind was sorted: the records of a list are alike. */
  private readonly orders = new Map<number, ReadonlyArray<number>>()

  /** In that many outer levels, members are not sorted, but found by their names. */
  constructor(private readonly namedLevels: number) {}

  /** Returns what is wrong with the document, if anything is. Bytes must be valid UTF-8. */
  read(text: JsonText): "not JSON" | "too deep" | undefined {
    this.load(text)
    this.open.clear()
    this.members.clear()
    this.objects.clear()
    this.sorted.clear()
    this.members.add(0, 0, 0, 0)
    try {
      this.readValue()
      if (this.peek() !== -1) return "not JSON"
    } catch (error) {
      if (error === notJson) return "not JSON"
      if (error === tooDeep) return "too deep"
      throw error
    }
    this.members.set(0, end, this.length)
    this.members.set(0, next, this.members.count)
    return undefined
  }

  /** The last member of that name, which is its JSON text; 0 if there is none. */
  member(of: Place, name: Uint8Array): Place {
    const { members, written } = this
    let found = 0
    if (written[this.valueStart(of)] !== openBrace) return found
    const last = members.get(of, next)
    for (let member = of + 1; member < last; member = members.get(member, next)) {
      if (startsWith(written, members.get(member, start), name)) found = member
    }
    return found
  }

  isObject(place: Place): boolean {
    return this.written[this.valueStart(place)] === openBrace
  }

  isString(place: Place): boolean {
    return this.written[this.valueStart(place)] === quote
  }

  /** A value's text, as Go writes it. */
  json(place: Place): Uint8Array {
    const { members, objects } = this
    const after = members.get(place, next)
    const upTo = after < members.count ? members.get(after, objectsBefore) : objects.count
    return this.arrange(this.valueStart(place), members.get(place, end), members.get(place, objectsBefore), upTo)
  }

  /** A value without parts; undefined for others. */
  simple(place: Place): string | number | boolean | null | undefined {
    const from = this.valueStart(place)
    const to = this.members.get(place, end)
    const { written } = this
    const first = written[from]
    if (first === openBrace || first === openBracket) return undefined
    if (first === quote && written.subarray(from, to).indexOf(backslash) === -1) {
      return decoder.decode(written.subarray(from + 1, to - 1))
    }
    return JSON.parse(decoder.decode(written.subarray(from, to)))
  }

  private load(text: JsonText): void {
    if (typeof text !== "string") this.text = text
    else if (3 * text.length > this.scratch.length) this.text = encoder.encode(text)
    else this.text = this.scratch
    this.end = this.text === this.scratch ? encoder.encodeInto(String(text), this.scratch).written : this.text.length
    this.at = 0
    this.aheadTo = 0
    this.length = 0
    this.reserve(0)
  }

  /** Makes room for that many bytes besides the rest of the text. */
  private reserve(bytes: number): void {
    const left = this.end - this.at
    if (this.length + bytes + left <= this.written.length) return
    // At most, a byte becomes six. The system provides memory when it is first written to.
    const larger = new Uint8Array(this.length + bytes + (this.length === 0 ? 2 * left : 6 * left))
    larger.set(this.written.subarray(0, this.length))
    this.written = larger
    this.writtenWords = new DataView(larger.buffer)
  }

  /** The next byte that is not blank; -1 at the end. */
  private peek(): number {
    const { end, text } = this
    while (this.at < end) {
      const byte = text[this.at] ?? 0
      if (isBlank[byte] === 0) return byte
      this.at++
    }
    return -1
  }

  /** Copies the next byte. */
  private copy(byte: number): void {
    this.written[this.length++] = byte
    this.at++
  }

  /** Reads a value with all that is in it. Not recursive: the stack would end earlier. */
  private readValue(): void {
    const { members, open } = this
    for (this.parts = 1; ; this.parts++) {
      const byte = this.peek()
      if (byte === openBrace || byte === openBracket) {
        if (open.count === maxDepth) throw tooDeep
        this.copy(byte)
        const closing = byte + 2
        if (this.peek() !== closing) {
          open.add(byte === openBrace ? 1 : 0, members.count, 0, 0)
          if (byte === openBrace) this.readName()
          continue
        }
        this.copy(closing)
      } else if (byte === quote) this.readString()
      else if (byte === minus || isDigit[byte] === 1) this.readNumber()
      else this.readWord(byte)
      if (!this.readEnds()) return
    }
  }

  /** Reads what follows a value, up to the next one. Returns whether there is one. */
  private readEnds(): boolean {
    const { members, open } = this
    for (; open.count > 0; open.count--) {
      const within = open.count - 1
      const hasNames = open.get(within, isObject) === 1
      if (hasNames) {
        const member = open.get(within, currentMember)
        members.set(member, end, this.length)
        members.set(member, next, members.count)
      }
      const byte = this.peek()
      if (byte === comma) {
        this.copy(byte)
        if (hasNames) this.readName()
        return true
      }
      if (byte !== (hasNames ? closeBrace : closeBracket)) throw notJson
      if (hasNames && open.count > this.namedLevels) this.sort(open.get(within, firstMember), open.get(within, kindOf))
      this.copy(byte)
    }
    return false
  }

  private readName(): void {
    if (this.peek() !== quote) throw notJson
    const { length, open } = this
    const within = open.count - 1
    open.set(within, currentMember, this.members.add(length, 0, this.objects.count, 0))
    this.readString()
    const mark = this.length - length + (this.written[this.length - 2] ?? 0)
    open.set(within, kindOf, (37 * open.get(within, kindOf) + mark) & 255)
    if (this.peek() !== colon) throw notJson
    this.copy(colon)
  }

  private readString(): void {
    const { end, text } = this
    this.copy(quote)
    for (;;) {
      const { written } = this
      let { at, length } = this
      let byte = 0
      for (; at < end; at++) {
        byte = text[at] ?? 0
        if (isPlain[byte] === 1) written[length++] = byte
        else if (byte === backslash && isKept[text[at + 1] ?? 0] === 1) {
          written[length] = byte
          written[length + 1] = text[at + 1] ?? 0
          length += 2
          at++
        } else if (isForbidden[byte] === 1 && length + 6 + end - at <= written.length) {
          written[length] = backslash
          written[length + 1] = letterU
          written[length + 2] = zero
          written[length + 3] = zero
          written[length + 4] = zero + (byte >> 4)
          written[length + 5] = hexCodes[byte & 15] ?? 0
          length += 6
        } else break
      }
      this.at = at
      this.length = length
      if (at >= end || byte < 0x20) throw notJson
      if (byte === quote) {
        this.copy(byte)
        return
      }
      if (byte === backslash) this.readEscape()
      else if (byte !== 0xe2) {
        this.at++
        this.write(byte)
      } else if (text[at + 1] === 0x80 && ((text[at + 2] ?? 0) & 0xfe) === 0xa8) {
        this.at += 3
        this.write(0x2028 + ((text[at + 2] ?? 0) & 1))
      } else this.copy(byte)
    }
  }

  /** Reads an escaped character, or the two of a pair. */
  private readEscape(): void {
    const { text } = this
    const letter = text[this.at + 1] ?? 0
    this.at += 2
    if (letter !== letterU) {
      const code = unescaped.get(letter)
      if (code === undefined || this.at > this.end) throw notJson
      this.write(code)
      return
    }
    const code = this.readHex()
    if (code >> 11 !== 0x1b) {
      this.write(code)
      return
    }
    if (code < 0xdc00 && text[this.at] === backslash && text[this.at + 1] === letterU) {
      const at = this.at
      this.at += 2
      const second = this.readHex()
      if (second >> 10 === 0x37) {
        this.write(0x10000 + ((code & 0x3ff) << 10) + (second & 0x3ff))
        return
      }
      this.at = at
    }
    this.write(0xfffd)
  }

  private readHex(): number {
    let code = 0
    for (let i = 0; i < 4; i++) {
      const digit = hexDigits.indexOf(String.fromCharCode(this.at < this.end ? (this.text[this.at++] ?? 0) : 0))
      if (digit === -1) throw notJson
      code = 16 * code + (digit < 16 ? digit : digit - 6)
    }
    return code
  }

  /** Writes a character of a string as Go does. */
  private write(code: number): void {
    const bytes = escapes.get(code)
    if (bytes !== undefined) {
      this.append(bytes)
      return
    }
    this.reserve(4)
    const { written } = this
    if (code < 0x80) written[this.length++] = code
    else {
      if (code < 0x800) written[this.length++] = 0xc0 | (code >> 6)
      else {
        if (code < 0x10000) written[this.length++] = 0xe0 | (code >> 12)
        else {
          written[this.length++] = 0xf0 | (code >> 18)
          written[this.length++] = 0x80 | ((code >> 12) & 0x3f)
        }
        written[this.length++] = 0x80 | ((code >> 6) & 0x3f)
      }
      written[this.length++] = 0x80 | (code & 0x3f)
    }
  }

  private append(bytes: Uint8Array): void {
    this.reserve(bytes.length)
    const { written } = this
    for (let i = 0; i < bytes.length; i++) written[this.length++] = bytes[i] ?? 0
  }

  private readNumber(): void {
    const { text } = this
    const from = this.at
    if (text[from] === minus) this.at++
    const digits = this.at
    if (text[digits] === zero) this.at++
    else this.readDigits()
    let isShort = true
    let places = 0
    if (this.byte() === point) {
      const fraction = ++this.at
      this.readDigits()
      places = this.at - fraction
      isShort = text[this.at - 1] !== zero && !startsWith(text, digits, tiny)
    }
    const to = this.at
    if ((this.byte() | 0x20) === letterE) {
      const hasOneDigit = text[digits] !== zero && (to === digits + 1 || text[digits + 1] === point)
      const exponent = this.readExponent()
      isShort &&= hasOneDigit && exponent <= -7
      places -= exponent
    }
    if (isShort && isShortest(text, digits, to, places)) {
      this.copyFrom(from)
      return
    }
    const number = Number.parseFloat(this.characters(from, this.at))
    const shortest = Object.is(number, -0) ? "-0" : Number.isFinite(number) ? String(number) : "null"
    this.reserve(shortest.length)
    const { length, written } = this
    for (let i = 0; i < shortest.length; i++) written[length + i] = shortest.charCodeAt(i)
    this.length = length + shortest.length
  }

  /** Returns the exponent if it is below 0 and written as Go does, otherwise 0. */
  private readExponent(): number {
    const { at, text } = this
    this.at++
    if (this.byte() === minus || this.byte() === plus) this.at++
    this.readDigits()
    if (text[at] !== letterE || text[at + 1] !== minus || text[at + 2] === zero) return 0
    let exponent = 0
    for (let i = at + 2; i < this.at; i++) exponent = 10 * exponent - ((text[i] ?? 0) - zero)
    return exponent
  }

  /** Copies the text from there to the current place. */
  private copyFrom(from: number): void {
    const { at, text, written } = this
    let { length } = this
    for (let i = from; i < at; i++) written[length++] = text[i] ?? 0
    this.length = length
  }

  /** Part of the text, of which some is read ahead: reading each number by itself would take several times as long. */
  private characters(from: number, to: number): string {
    if (to > this.aheadTo || from < this.aheadFrom) {
      this.ahead = decoder.decode(this.text.subarray(from, Math.min(this.end, Math.max(to, from + readAhead))))
      this.aheadFrom = from
      // Up to there, each character is at its byte's place.
      const other = this.ahead.search(notAscii)
      this.aheadTo = from + (other === -1 ? this.ahead.length : other)
    }
    return this.ahead.slice(from - this.aheadFrom, to - this.aheadFrom)
  }

  private readDigits(): void {
    const { end, text } = this
    let { at } = this
    while (at < end && isDigit[text[at] ?? 0] === 1) at++
    if (at === this.at) throw notJson
    this.at = at
  }

  /** The next byte; 0 at the end. */
  private byte(): number {
    return this.at < this.end ? (this.text[this.at] ?? 0) : 0
  }

  private readWord(first: number): void {
    const word = words.get(first)
    if (word === undefined || this.at + word.length > this.end || !startsWith(this.text, this.at, word)) throw notJson
    this.at += word.length
    this.append(word)
  }

  /** Sorts the members of an object from `first` on, and forgets them where they came in that order. */
  private sort(first: number, kind: number): void {
    const { members, objects, sorted } = this
    let row = first + 1
    while (row < members.count && this.compare(row - 1, row) < 0) row++
    if (row < members.count) {
      const order = this.inOrder(first, members.count - first, kind)
      objects.add(members.get(first, start), this.length, members.get(first, objectsBefore), sorted.count)
      for (const index of order) {
        const row = first + index
        const upTo = row + 1 < members.count ? members.get(row + 1, objectsBefore) : objects.count - 1
        sorted.add(members.get(row, start), members.get(row, end), members.get(row, objectsBefore), upTo)
      }
    }
    members.count = first
  }

  /** The members from `first` on by their names, counted from there. Of several with one name, the last one counts. */
  private inOrder(first: number, count: number, kind: number): ReadonlyArray<number> {
    const known = this.orders.get(kind)
    if (known?.length === count && this.ascends(first, known)) return known
    const compare = (one = 0, other = 0) => this.compare(first + one, first + other)
    const order: Array<number> = []
    for (let index = 0; index < count; index++) {
      let at = index
      for (; count <= fewMembers && at > 0 && compare(order[at - 1], index) > 0; at--) order[at] = order[at - 1] ?? 0
      order[at] = index
    }
    if (count > fewMembers) order.sort(compare)
    if (count <= manyMembers) this.orders.set(kind, order)
    if (this.ascends(first, order)) return order
    return order.filter((index, at) => at + 1 === count || compare(index, order[at + 1]) !== 0)
  }

  private ascends(first: number, order: ReadonlyArray<number>): boolean {
    let at = 1
    while (at < order.length && this.compare(first + (order[at - 1] ?? 0), first + (order[at] ?? 0)) < 0) at++
    return at === order.length
  }

  /** Compares the names of two members by their characters. */
  private compare(one: number, other: number): number {
    const { members, written } = this
    let a = members.get(one, start) + 1
    let b = members.get(other, start) + 1
    for (;;) {
      const byte = written[a] ?? 0
      const otherByte = written[b] ?? 0
      if (byte !== otherByte) {
        if (byte === backslash || otherByte === backslash) break
        // The order of UTF-8 is that of the characters. A quote is the end.
        return byte === quote ? -1 : otherByte === quote ? 1 : byte - otherByte
      }
      if (byte === quote) return 0
      if (byte === backslash) {
        if (written[a + 1] !== written[b + 1]) break
        a++
        b++
      }
      a++
      b++
    }
    return characterAt(written, a) - characterAt(written, b)
  }

  /** Part of the document, in which the objects from `before` to `upTo` get their members in order. */
  private arrange(from: number, to: number, before: number, upTo: number): Uint8Array {
    const { objects, open, sorted, written } = this
    if (before === upTo) return written.subarray(from, to)
    if (this.arranged.length < to - from) {
      this.arranged = new Uint8Array(2 * (to - from))
      this.arrangedWords = new DataView(this.arranged.buffer)
    }
    const { arranged, arrangedWords, writtenWords } = this
    let at = arranged.length
    // From its end to its beginning: there, an object comes before those in it.
    for (;;) {
      const object = upTo - 1
      const cut = upTo > before ? objects.get(object, end) : from
      at -= to - cut
      if (to - cut > longPiece) arranged.set(written.subarray(cut, to), at)
      else {
        let i = cut
        for (; i + 4 <= to; i += 4) arrangedWords.setInt32(at + i - cut, writtenWords.getInt32(i, true), true)
        for (; i < to; i++) arranged[at + i - cut] = written[i] ?? 0
      }
      if (upTo > before) open.add(from, before, object, this.afterSorted(object))
      const around = open.count - 1
      if (around < 0) return arranged.subarray(at)
      const current = open.get(around, 2)
      const member = open.get(around, 3) - 1
      if (member < objects.get(current, firstSorted)) {
        open.count--
        from = open.get(around, 0)
        to = objects.get(current, start)
        before = open.get(around, 1)
        upTo = objects.get(current, objectsBefore)
      } else {
        if (member + 1 < this.afterSorted(current)) arranged[--at] = comma
        open.set(around, 3, member)
        from = sorted.get(member, start)
        to = sorted.get(member, end)
        before = sorted.get(member, objectsBefore)
        upTo = sorted.get(member, objectsUpTo)
      }
    }
  }

  private afterSorted(object: number): number {
    return object + 1 < this.objects.count ? this.objects.get(object + 1, firstSorted) : this.sorted.count
  }

  /** The start of a member's value. */
  private valueStart(place: Place): number {
    const { written } = this
    let at = this.members.get(place, start)
    if (place === 0) return at
    for (at++; written[at] !== quote; at++) if (written[at] === backslash) at++
    return at + 2
  }
}

const startsWith = (bytes: Uint8Array, at: number, expected: Uint8Array): boolean => {
  for (let i = 0; i < expected.length; i++) if (bytes[at + i] !== expected[i]) return false
  return true
}

/** The character of a written string at that place; -1 at its end. */
const characterAt = (bytes: Uint8Array, at: number): number => {
  const [first = 0, second = 0, third = 0, fourth = 0] = bytes.subarray(at, at + 4)
  if (first === quote) return -1
  if (first === backslash) {
    return second === letterU
      ? Number.parseInt(decoder.decode(bytes.subarray(at + 2, at + 6)), 16)
      : (unescaped.get(second) ?? 0)
  }
  if (first < 0xc0) return first
  if (first < 0xe0) return ((first & 0x1f) << 6) | (second & 0x3f)
  if (first < 0xf0) return ((first & 0x0f) << 12) | ((second & 0x3f) << 6) | (third & 0x3f)
  return ((first & 0x07) << 18) | ((second & 0x3f) << 12) | ((third & 0x3f) << 6) | (fourth & 0x3f)
}
