/**
 * Checks that a request is JSON, and finds the members of its two outer levels. It makes no objects of the values,
 * which could take fifty times the memory of the text.
 *
 * A value keeps its bytes, with two exceptions that readers in other languages may refuse: a lone surrogate becomes
 * U+FFFD, and a number that is too large for a float becomes `null`.
 */

import type { JsonText } from "../../core/model/Wire.ts"
import { afterPlain, givenUp, hexValues, isEscape, safeDigits } from "./PlainJson.ts"

const space = 0x20
const quote = 0x22
const plus = 0x2b
const comma = 0x2c
const minus = 0x2d
const point = 0x2e
const zero = 0x30
const nine = 0x39
const colon = 0x3a
const openBracket = 0x5b
const backslash = 0x5c
const letterE = 0x65
const letterU = 0x75
const openBrace = 0x7b
const closeBrace = 0x7d

const encoder = new TextEncoder()

const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

const isBlank = Uint8Array.from({ length: 256 }, (_, byte) => Number(" \t\r\n".includes(String.fromCharCode(byte))))

const trueWord = encoder.encode("true")
const falseWord = encoder.encode("false")
const nullWord = encoder.encode("null")
const replacementCharacter = encoder.encode("\\ufffd")

/** The deepest nesting of arrays and objects that Go's decoder accepts. */
const maxDepth = 10_000

/** Members are found on this many levels, which reach the key in a request such as `{"Gobj":{"Key":"a"}}`. */
const recordedLevels = 2

/** Each member that is found gets a row of four numbers in the table `rows`. These are the indexes of its columns. */
const parent = 0
const nameStart = 1
const valueStart = 2
const valueEnd = 3
const columns = 4

/** The initial number of rows in the table of members. No usual request has more members than this. */
const usualRows = 64

const invalid = -1

const afterBlanks = (text: Uint8Array, from: number): number => {
  let at = from
  while (at < text.length && text[at]! <= space && isBlank[text[at]!] === 1) at++
  return at
}

/** The position after one digit or more. */
const afterDigits = (text: Uint8Array, from: number): number => {
  let at = from
  while (at < text.length && text[at]! >= zero && text[at]! <= nine) at++
  return at === from ? invalid : at
}

const afterWord = (text: Uint8Array, at: number, word: Uint8Array): number => {
  for (let i = 0; i < word.length; i++) if (text[at + i] !== word[i]) return invalid
  return at + word.length
}

/** The code unit of an escape such as `\u00e9`. It is negative if there is no such escape at that position. */
const codeUnitAt = (text: Uint8Array, at: number): number => {
  if (text[at] !== backslash || text[at + 1] !== letterU) return invalid
  let code = 0
  for (let i = 2; i < 6; i++) code = (code << 4) | hexValues[text[at + i] ?? 0]!
  return code
}

/** Whether the string that begins at that position spells the name, with escapes or without. */
const equalsName = (text: Uint8Array, from: number, name: Uint8Array): boolean => {
  let at = from + 1
  for (let i = 0; i < name.length; i++) {
    if (text[at] === name[i]) at++
    else if (codeUnitAt(text, at) === name[i]) at += 6
    else return false
  }
  return text[at] === quote
}

/** Prepares a name of ASCII letters for {@link JsonDocument.member}. */
export const nameOf = (name: string): Uint8Array => encoder.encode(name)

/** Identifies a member of the document, or a member of such a member, by its index in `rows`. 0 is the document. */
export type Member = number

/**
 * A reusable reader of one JSON document at a time. The bytes that its methods return are valid until the next document
 * is read.
 */
export class JsonDocument {
  /** How many values the document has, on all levels. */
  parts = 0
  private readonly scratch = new Uint8Array(64 * 1024)
  private text: Uint8Array = this.scratch
  /** Whether {@link text} is the caller's memory, which must not be changed. */
  private isBorrowed = false
  /** The closing bytes of the arrays and objects that have not ended, by their level. */
  private readonly closing = new Uint8Array(maxDepth + 1)
  /** For each of the two outer levels, the row of the member that is being read. Level 0 is the document. */
  private readonly current = new Int32Array(recordedLevels + 1)
  private rows = new Int32Array(columns * usualRows)
  private rowCount = 0

  /** Returns what is wrong with the document, if anything is. Bytes must be valid UTF-8. */
  read(json: JsonText): "not JSON" | "too deep" | undefined {
    const text = this.load(json)
    const view = new DataView(text.buffer, text.byteOffset, text.length)
    const { closing } = this
    let depth = 0
    let at = afterBlanks(text, 0)
    this.addRow(0, 0, at)
    // Each round reads one value, or opens an array or object. Recursion would exhaust the stack before `maxDepth`.
    for (this.parts = 1; ; this.parts++) {
      if (closing[depth] === closeBrace) at = this.afterName(text, at, depth)
      if (at === invalid || at === text.length) return "not JSON"
      const byte = text[at]!
      // The fast path `afterPlain` is tried only on the outermost values inside which no members need to be recorded.
      // So no byte is read more than twice, even if it gives up.
      const isWhole = depth === recordedLevels || (depth < recordedLevels && byte === quote)
      const end = isWhole ? afterPlain(view, at, this) : givenUp
      if (end !== givenUp) at = end
      else if (byte === openBrace || byte === openBracket) {
        if (depth === maxDepth) return "too deep"
        // In ASCII, each closing bracket comes two after its opening one.
        closing[++depth] = byte + 2
        at = afterBlanks(text, at + 1)
        if (text[at] !== byte + 2) continue
        depth--
        at++
      } else at = byte === quote ? this.afterString(text, at) : this.afterLiteral(text, at)
      if (at === invalid) return "not JSON"
      for (; ; depth--, at++) {
        if (this.isRecorded(depth)) this.rows[columns * this.current[depth]! + valueEnd] = at
        at = afterBlanks(text, at)
        if (depth === 0) return at === text.length ? undefined : "not JSON"
        if (text[at] !== closing[depth]) break
      }
      if (text[at] !== comma) return "not JSON"
      at = afterBlanks(text, at + 1)
    }
  }

  /** Finds the last member with this name in the object `of`. Returns 0 if there is none. */
  member(of: Member, name: Uint8Array): Member {
    let row = this.rowCount - 1
    while (row > 0 && !(this.cell(row, parent) === of && equalsName(this.text, this.cell(row, nameStart), name))) row--
    return row
  }

  isObject(member: Member): boolean {
    return this.text[this.cell(member, valueStart)] === openBrace
  }

  isString(member: Member): boolean {
    return this.text[this.cell(member, valueStart)] === quote
  }

  json(member: Member): Uint8Array {
    return this.text.subarray(this.cell(member, valueStart), this.cell(member, valueEnd))
  }

  /** Parses a string, number, boolean or null. Returns undefined for an array or object. */
  primitive(member: Member): string | number | boolean | null | undefined {
    const first = this.text[this.cell(member, valueStart)]
    return first === openBrace || first === openBracket ? undefined : JSON.parse(decoder.decode(this.json(member)))
  }

  private load(json: JsonText): Uint8Array {
    const { scratch } = this
    // A `Buffer` is wrapped in a plain `Uint8Array`, so that the parsing loops see only one class, which V8 optimizes.
    if (typeof json !== "string") this.text = new Uint8Array(json.buffer, json.byteOffset, json.length)
    else if (3 * json.length > scratch.length) this.text = encoder.encode(json)
    else this.text = scratch.subarray(0, encoder.encodeInto(json, scratch).written)
    this.isBorrowed = typeof json !== "string"
    this.rowCount = 0
    if (this.rows.length > columns * usualRows) this.rows = new Int32Array(columns * usualRows)
    return this.text
  }

  private cell(row: Member, column: number): number {
    return this.rows[columns * row + column]!
  }

  /**
   * Whether the value being read at this depth is recorded in `rows`. That holds for the document, its members, and
   * their members.
   */
  private isRecorded(depth: number): boolean {
    const { closing } = this
    return depth <= recordedLevels && (depth === 0 || (closing[1] === closeBrace && closing[depth] === closeBrace))
  }

  private addRow(depth: number, name: number, value: number): void {
    const at = columns * this.rowCount
    if (at === this.rows.length) {
      // The table grows eightfold: the system provides memory only when it is first written to, and few steps leave
      // little garbage.
      const larger = new Int32Array(8 * at)
      larger.set(this.rows)
      this.rows = larger
    }
    this.rows[at + parent] = depth === 0 ? 0 : this.current[depth - 1]!
    this.rows[at + nameStart] = name
    this.rows[at + valueStart] = value
    this.current[depth] = this.rowCount++
  }

  /** The position of a member's value, after its name and the colon. */
  private afterName(text: Uint8Array, from: number, depth: number): number {
    let at = text[from] === quote ? this.afterString(text, from) : invalid
    if (at === invalid) return invalid
    at = afterBlanks(text, at)
    if (text[at] !== colon) return invalid
    at = afterBlanks(text, at + 1)
    if (this.isRecorded(depth)) this.addRow(depth, from, at)
    return at
  }

  private afterString(text: Uint8Array, from: number): number {
    const { length } = text
    for (let at = from + 1; at < length;) {
      const byte = text[at]!
      if (byte === quote) return at + 1
      if (byte >= space && byte !== backslash) at++
      else {
        at = this.afterEscape(text, at)
        if (at === invalid) break
      }
    }
    return invalid
  }

  /** The position after an escaped character, or after the two of a surrogate pair. */
  private afterEscape(text: Uint8Array, at: number): number {
    if (text[at] === backslash && isEscape[text[at + 1] ?? 0] === 1) return at + 2
    const code = codeUnitAt(text, at)
    if (code < 0) return invalid
    if (code < 0xd800 || code > 0xdfff) return at + 6
    const second = codeUnitAt(text, at + 6)
    if (code < 0xdc00 && second >= 0xdc00 && second <= 0xdfff) return at + 12
    this.replace(at, at + 6, replacementCharacter)
    return at + 6
  }

  private afterLiteral(text: Uint8Array, at: number): number {
    const first = text[at]
    if (first === trueWord[0]) return afterWord(text, at, trueWord)
    if (first === falseWord[0]) return afterWord(text, at, falseWord)
    return first === nullWord[0] ? afterWord(text, at, nullWord) : this.afterNumber(text, at)
  }

  private afterNumber(text: Uint8Array, from: number): number {
    let at = text[from] === minus ? from + 1 : from
    at = text[at] === zero ? at + 1 : afterDigits(text, at)
    if (at !== invalid && text[at] === point) at = afterDigits(text, at + 1)
    if (at === invalid) return invalid
    let mayOverflow = at - from > safeDigits
    if (((text[at] ?? 0) | 0x20) === letterE) {
      const sign = text[at + 1]
      at = afterDigits(text, sign === plus || sign === minus ? at + 2 : at + 1)
      if (at === invalid) return invalid
      mayOverflow ||= sign !== minus
    }
    if (mayOverflow && !Number.isFinite(Number(decoder.decode(text.subarray(from, at)))))
      this.replace(from, at, nullWord)
    return at
  }

  /** Overwrites part of the text. Blanks fill the rest of that part, so that all positions stay as they are. */
  private replace(from: number, to: number, bytes: Uint8Array): void {
    if (this.isBorrowed) this.text = this.text.slice()
    this.isBorrowed = false
    this.text.fill(space, from, to).set(bytes, from)
  }
}
