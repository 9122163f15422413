/**
 * Sorts the lists of an encoded key that stand for Sets and Maps, so that equal keys have one text.
 *
 * An encoded key does not say which of its lists stand for Sets or Maps, and a schema of the user's does not either. So
 * a list is sorted on trial, and stays sorted if the key still decodes to what it was.
 */

import * as Order from "effect/Order"
import { isObject } from "../codec/ValueKinds.ts"
import * as KeyCopy from "./KeyCopy.ts"
import * as KeyText from "./KeyText.ts"

type List = Array<unknown>

/** The lists of each level of nesting, the innermost first: the order of a list depends on the lists inside it. */
const listsByLevel = (encoded: unknown): ReadonlyArray<ReadonlyArray<List>> => {
  const levels: Array<ReadonlyArray<List>> = []
  for (let level = [encoded]; level.length > 0; level = level.filter(isObject).flatMap(Object.values)) {
    levels.unshift(level.filter(Array.isArray))
  }
  return levels
}

interface Trial {
  readonly list: List
  readonly original: List
  readonly sorted: List
}

const trialOf = (list: List): Trial => {
  const texts = list.map((item) => ({ item, text: KeyText.json(item) }))
  texts.sort((one, other) => Order.String(one.text, other.text))
  return { list, original: list.slice(), sorted: texts.map(({ item }) => item) }
}

const fill = (list: List, items: List): void => {
  for (const [at, item] of items.entries()) list[at] = item
}

/** `sizes` are those of the key's Sets and Maps, and `isSameKey` tells whether an encoded form decodes to the key. */
export const sorted = (
  original: unknown,
  sizes: ReadonlySet<number>,
  isSameKey: (encoded: unknown) => boolean
): unknown => {
  if (sizes.size === 0) return original
  // A schema may pass the caller's own lists through, which must not be sorted.
  const encoded = KeyCopy.plain(original)
  // Each attempt decodes the whole key, so lists are tried together, and in halves if the order of one of them matters.
  const attempt = (trials: ReadonlyArray<Trial>): void => {
    for (const { list, sorted } of trials) fill(list, sorted)
    if (trials.length === 0 || isSameKey(encoded)) return
    for (const { original, list } of trials) fill(list, original)
    if (trials.length === 1) return
    attempt(trials.slice(0, trials.length >> 1))
    attempt(trials.slice(trials.length >> 1))
  }
  for (const lists of listsByLevel(encoded)) {
    const trials = lists.filter((list) => sizes.has(list.length)).map(trialOf)
    attempt(trials.filter(({ original, sorted }) => original.some((item, at) => !Object.is(item, sorted[at]))))
  }
  return encoded
}
