/** Finds the parts in which an entry differs from fresh loads that agree with each other. It is pure. */
import * as JsonValue from "../../core/model/JsonValue.ts"
import * as KeyText from "../keys/KeyText.ts"

export type Path = ReadonlyArray<string | number>

/** The search ends after this many paths, which are enough to find the cause. */
const maxPaths = 10

const kindOf = (json: unknown) => (Array.isArray(json) ? "array" : json === null ? "null" : typeof json)

const memberOf = (json: unknown, name: string | number): unknown =>
  typeof json === "object" && json !== null && Object.hasOwn(json, name) ? Reflect.get(json, name) : undefined

/** A text that is equal for lists with the same items in any order. */
const asMultiset = (list: ReadonlyArray<unknown>): string => list.map(KeyText.json).sort().join()

/** Whether a difference at this path lies in a list that has the same items in both values. */
export const isReordered = (cached: unknown, loaded: unknown, [name, ...rest]: Path): boolean =>
  name !== undefined &&
  ((Array.isArray(cached) && Array.isArray(loaded) && asMultiset(cached) === asMultiset(loaded)) ||
    isReordered(memberOf(cached, name), memberOf(loaded, name), rest))

/**
 * Returns the paths at which the cached value differs from the loads, all given as parsed JSON. A part in which the
 * loads differ among themselves, such as a timestamp, is left out.
 */
export const differences = (cached: unknown, loads: ReadonlyArray<unknown>): ReadonlyArray<Path> => {
  const paths: Array<Path> = []
  const visit = (cached: unknown, loads: ReadonlyArray<unknown>, path: Path): void => {
    const [first] = loads
    const kind = kindOf(first)
    if (paths.length === maxPaths || loads.some((load) => kindOf(load) !== kind || JsonValue.isSame(cached, load)))
      return
    const loadsAgree = loads.every((load) => JsonValue.isSame(first, load))
    const visitAll = (names: Iterable<string | number>) => {
      for (const name of names)
        visit(
          memberOf(cached, name),
          loads.map((load) => memberOf(load, name)),
          [...path, name]
        )
    }
    if (kind !== kindOf(cached)) paths.push(path)
    else if (kind === "object") visitAll(new Set([cached, first].flatMap((json) => Object.keys(Object(json)))))
    else if (Array.isArray(cached) && Array.isArray(first)) {
      const lists = loads.filter(Array.isArray)
      if (lists.some(({ length }) => length !== first.length)) return
      // A query without `ORDER BY` may return its rows in another order each time. The order is then ignored.
      const isShuffled = !loadsAgree && lists.every((list) => asMultiset(list) === asMultiset(first))
      if (isShuffled ? asMultiset(cached) !== asMultiset(first) : cached.length !== first.length) paths.push(path)
      else if (!isShuffled) visitAll(cached.keys())
    } else if (loadsAgree) paths.push(path)
  }
  visit(cached, loads, [])
  return paths
}
