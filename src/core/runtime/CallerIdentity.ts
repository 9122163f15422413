/**
 * Tells callers apart by the services and references that their code can read, such as a tenant's name. Work that is
 * done once for several callers runs in one fiber, so it is right only for callers that are alike. Spans, scopes,
 * interruptions and the attempts of `Effect.retry` do not count.
 */
import type * as Context from "effect/Context"
import * as Fibers from "./Fibers.ts"

const numbers = new WeakMap<object, number>()
let count = 0

/** A text that identifies a value: no other value has the same text. */
export const nameOf = (value: unknown): string => {
  if (typeof value === "symbol") return `symbol ${value.description}`
  if (value === null || (typeof value !== "object" && typeof value !== "function")) return `${typeof value} ${value}`
  if (!numbers.has(value)) numbers.set(value, ++count)
  return `${numbers.get(value)}`
}

const nameOfAll = (pairs: Iterable<readonly [unknown, unknown]>): string =>
  Array.from(pairs, (pair) => JSON.stringify(pair.map(nameOf)))
    .sort()
    .join()

const names = new WeakMap<object, string>()

/** A text that is equal for contexts with the same services. */
export const ofContext = (context: Context.Context<never>): string => {
  const name =
    names.get(context) ?? nameOfAll([...Fibers.callerServices(context)].filter(([key]) => key !== Fibers.attemptKey))
  names.set(context, name)
  return name
}
