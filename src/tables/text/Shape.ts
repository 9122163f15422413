/**
 * Normalizes a statement into its **shape**, the text for which a plan is made and cached. `id in ($1, $2, $3)` becomes
 * `id in ($1001, $1002)`, as does a list of any other length. Each of the two placeholders stands for the whole list:
 * with only one, PostgreSQL would plan for an equality. Comments are removed, since a tracer may put a request's id
 * there.
 */
import * as Tokens from "./Tokens.ts"

/** The range of the statement's parameters, from 0, that one placeholder of the shape stands for. */
export type Slot = readonly [first: number, last: number]

export interface Shape {
  readonly text: string
  readonly slots: ReadonlyArray<Slot>
}

/** Before PostgreSQL 17, a plan calls its own values `$0`, `$1` and so on. So a shape's placeholders begin here. */
export const firstPlaceholder = 1001

interface Placeholder {
  readonly at: number
  /** The text since the last placeholder. */
  readonly before: string
  /** Whether that text ends with `in (`. */
  readonly opensList: boolean
}

export const of = (statement: string): Shape => {
  const text = Tokens.withoutComments(statement)
  const placeholders: Array<Placeholder> = []
  const useCounts = new Map<number, number>()
  let [from, codeFrom] = [0, 0]
  Tokens.scan(text, (open, start, end) => {
    if (/^\$\d+$/.test(open)) {
      const at = Number(open.slice(1)) - 1
      const opensList = /(?<![\w$\x80-\uffff])in\s*\(\s*$/i.test(text.slice(Math.max(codeFrom, start - 40), start))
      placeholders.push({ at, before: text.slice(from, start), opensList })
      useCounts.set(at, (useCounts.get(at) ?? 0) + 1)
      from = end
    }
    codeFrom = end
  })
  const rest = text.slice(from)

  /** The length of the list that begins at an index, or 0. Its members are in order, and are used nowhere else. */
  const lengthOfList = (index: number, first: number) => {
    for (let length = 1; useCounts.get(first + length - 1) === 1; length++) {
      const next = placeholders[index + length]
      if (/^\s*\)/.test(next?.before ?? rest)) return length
      if (next?.at !== first + length || next.before.trim() !== ",") break
    }
    return 0
  }

  const slots: Array<Slot> = []
  const add = (first: number, last: number) => `$${firstPlaceholder + slots.push([first, last]) - 1}`
  const singles = new Map<number, string>()
  let [shape, listEnd] = ["", 0]
  for (const [index, { at, before, opensList }] of placeholders.entries()) {
    if (index < listEnd) continue
    const length = opensList ? lengthOfList(index, at) : 0
    listEnd = index + length
    shape += before
    shape +=
      length === 0
        ? singles.getOrInsertComputed(at, () => add(at, at))
        : `${add(at, at + length - 1)}, ${add(at, at + length - 1)}`
  }
  return { text: shape + rest, slots }
}
