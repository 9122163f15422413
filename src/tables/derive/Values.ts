/** Fills a narrowing with the values of one statement, as the texts that the triggers note. */
import * as ColumnKinds from "../declare/ColumnKinds.ts"
import type { Term, Value } from "../plan/Narrowing.ts"
import type { Shape } from "../text/Shape.ts"
import type { Statement } from "./Statement.ts"

/** Texts of a column's values. It is undefined if any is uncertain, and the scan then counts as a whole. */
export type Texts = ReadonlyArray<string | null> | undefined

/** Gives the texts of a term's values that need no probe. */
export type Known = (term: Term) => Texts

/** `columns` is how many columns the result has at most. */
export const make = ({ output, parameters, settings }: Statement, { slots }: Shape, columns: number): Known => {
  const outputs = new Map<number, ReadonlyArray<unknown> | undefined>()
  const given = (value: Value): ReadonlyArray<unknown> | undefined => {
    switch (value._tag) {
      case "Constant":
        return [value.text]
      case "Setting":
        return [settings.findLast(([name]) => name.toLowerCase() === value.name)?.[1]]
      case "Output":
        return outputs.getOrInsertComputed(value.at, () => output?.(value.at, columns))
      case "Probed":
        return []
      case "Parameter": {
        const [first, last] = slots[value.slot] ?? []
        if (first === undefined || last === undefined) return undefined
        const only = parameters[first]
        return value.isArray ? (Array.isArray(only) ? only : undefined) : parameters.slice(first, last + 1)
      }
    }
  }
  return ({ column: { kind }, values }) => {
    const texts = new Set<string | null>()
    for (const value of values) {
      for (const one of given(value) ?? [undefined]) {
        // Nothing equals null, but `IS NULL` is a constant too.
        if (one === null && value._tag !== "Constant") continue
        // A driver sends a whole number for a text as its digits.
        const isDigits = value._tag === "Parameter" && (typeof one === "bigint" || Number.isSafeInteger(one))
        const text = one === null ? null : ColumnKinds.textOf(kind, isDigits ? String(one) : one)
        if (text === undefined) return undefined
        texts.add(text)
      }
    }
    return [...texts]
  }
}
