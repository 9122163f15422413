/**
 * What stands for a tracer's store (its `AsyncLocalStorage` value) in the cache keys of a query that reads it. The
 * store is new for each request, but a program finds its caller only in the data that it has put there: a user, tags,
 * baggage, or a value under a key of its own. So that data counts, and the ids and times of spans do not.
 * The tracer's own reads of its store do not count: `tables/observe/Readers.ts` tells them by the call stack.
 */

import * as ValueKinds from "../../cache/codec/ValueKinds.ts"
import { isObject } from "../../cache/codec/ValueKinds.ts"
import type { Storage } from "../../tables/observe/AsyncStorage.ts"
import * as Readers from "../../tables/observe/Readers.ts"
import { isScopes, ofSentry, partsOf, valuesOf } from "./TracerInternals.ts"

type Members = ReadonlyArray<readonly [name: unknown, value: unknown]>

const hasMethod = (value: unknown, name: string): boolean => typeof Object(value)[name] === "function"

const isEmpty = (value: unknown): boolean =>
  value === undefined || (isObject(value) && ValueKinds.isPlain(value) && Reflect.ownKeys(value).length === 0)

/** A store without data is like none, so that a job and a request without a user have one key. */
const dataOf = (members: Members): Members | undefined => {
  const present = members.filter(([, value]) => !isEmpty(value))
  return present.length === 0 ? undefined : present
}

/** The members of an object but the `internal` ones. One whose methods may tell more counts by its identity. */
const membersOf = (value: unknown, internal?: RegExp): unknown => {
  if (!isObject(value)) return value
  const hasMethods = !ValueKinds.isPlain(value) && Reflect.ownKeys(Object.getPrototypeOf(value)).length > 1
  if (hasMethods && ValueKinds.hidesState(value)) return value
  return dataOf(Object.entries(value).filter(([name]) => internal?.test(name) !== true))
}

/**
 * The data in Sentry's scopes, without Sentry's own members (`ofSentry`). A program can also reach the request's
 * headers and spans through the scopes. If call stacks show which reads are the tracer's (`isOfTracer`), this read is
 * known to be the program's, and so the scopes count by their identity too.
 */
const ofScopes = (storage: Storage, scopes: object): unknown =>
  dataOf([
    ...Object.entries(scopes).map(([name, scope]) => [name, membersOf(scope, ofSentry)] as const),
    ["identity", Readers.isOfTracer(storage) ? scopes : undefined]
  ])

const baggageKey = Symbol.for("OpenTelemetry Baggage Key")

/** Whether a store is a context of OpenTelemetry. */
export const isContext = (store: unknown): boolean =>
  hasMethod(store, "getValue") && hasMethod(store, "setValue") && hasMethod(store, "deleteValue")

/** Its baggage, and the values under keys of the program's own. */
const ofContext = (storage: Storage, context: object): unknown => {
  const baggage: unknown = Object(context).getValue(baggageKey)
  const others = valuesOf(context).filter(([key]) => !/^(?:opentelemetry|next\.)/i.test(Object(key).description))
  return dataOf([
    ["baggage", hasMethod(baggage, "getAllEntries") ? dataOf(Object(baggage).getAllEntries()) : baggage],
    ...others.map(([key, value]) => [key, isScopes(value) ? ofScopes(storage, value) : value] as const)
  ])
}

/** Matches the tags by which dd-trace describes a span, its process and its request. */
const ofDatadog =
  /^(?:(?:_dd|http|network|span|resource|service|express|db|out|peer)\..*|service|component|env|version|language|process_id|runtime-id)$/

/** The baggage of a span of dd-trace, and the tags that it and the request's span have. */
const ofSpan = (span: unknown): unknown => {
  if (!hasMethod(span, "context")) return membersOf(span)
  const parts = partsOf(Object(span).context())
  if (parts === undefined) return span
  return dataOf([
    ["baggage", parts.baggage],
    ["tags", membersOf(parts.tags, ofDatadog)],
    ["root", membersOf(parts.root, ofDatadog)]
  ])
}

/** The data in a tracer's store, which is undefined if there is none. Any other store stands for itself. */
export const of = (storage: Storage, given: unknown): unknown => {
  const isOfDatadog = hasMethod(storage, "getHandle")
  // Without the async context frames of Node.js, dd-trace enters only a handle of its store.
  const store: unknown = isOfDatadog && given !== undefined ? Object(storage).getStore(given) : given
  if (!isObject(store)) return store
  if (isContext(store)) return ofContext(storage, store)
  if (isScopes(store)) return ofScopes(storage, store)
  if (!isOfDatadog || !ValueKinds.isPlain(store)) return store
  return dataOf(Object.entries(store).map(([name, value]) => [name, name === "span" ? ofSpan(value) : value]))
}
