/**
 * Extracts the program's data from a tracer's **store** (the value of its `AsyncLocalStorage`), for use in cache keys.
 *
 * A cached query may get its user from Sentry, dd-trace or OpenTelemetry, say from the baggage, and select that user's
 * rows. Unless the user is in the key, Bob is then served Ann's result. So a store that a query reads is part of its
 * keys (`Services.ts`). But a tracer's whole store differs for each request, so with it no later request would hit. The
 * key therefore gets only what the program has put there: a user, tags, baggage, or a value under a key of its own. The
 * ids and times of spans are left out.
 *
 * A key has the content of plain data, but only the identity of an instance. So where a function here returns a
 * tracer's object as it is, callers share a result only if they have that very object, which is safe but costs hits.
 * A tracer's reads for its own spans add nothing to a key: `tables/observe/Readers.ts` tells them by the call stack.
 */

import * as ValueKinds from "../../cache/codec/ValueKinds.ts"
import { isObject } from "../../cache/codec/ValueKinds.ts"
import type { Storage } from "../../tables/observe/AsyncStorage.ts"
import * as Readers from "../../tables/observe/Readers.ts"
import { isScopes, partsOf, sentryOwnMembers, valuesOf } from "./TracerInternals.ts"

type Members = ReadonlyArray<readonly [name: unknown, value: unknown]>

const hasMethod = (value: unknown, name: string): boolean => typeof Object(value)[name] === "function"

const isEmpty = (value: unknown): boolean =>
  value === undefined || (isObject(value) && ValueKinds.isPlain(value) && Reflect.ownKeys(value).length === 0)

/**
 * Drops the empty members, and gives undefined if none is left, as for a caller without a store. So a background job
 * and a request without a user get the same key.
 */
const dataOf = (members: Members): Members | undefined => {
  const present = members.filter(([, value]) => !isEmpty(value))
  return present.length === 0 ? undefined : present
}

/**
 * The members of an object, without those whose names match `internal`. An instance with methods and hidden state, such
 * as private fields, is returned as it is, since a method could give the query a user that no member shows.
 */
const membersOf = (value: unknown, internal?: RegExp): unknown => {
  if (!isObject(value)) return value
  const hasMethods = !ValueKinds.isPlain(value) && Reflect.ownKeys(Object.getPrototypeOf(value)).length > 1
  if (hasMethods && ValueKinds.hidesState(value)) return value
  return dataOf(Object.entries(value).filter(([name]) => internal?.test(name) !== true))
}

/**
 * The data in Sentry's scopes, without the members that are Sentry's own. A program can also reach the request's
 * headers and spans through the scopes, so if call stacks have shown that it is the program that reads (`isOfTracer`),
 * the key gets the scopes' identity too. In a bundle, Sentry's own reads look like the program's, and the identity is
 * left out, since no traced query would hit otherwise.
 */
const ofScopes = (storage: Storage, scopes: object): unknown =>
  dataOf([
    ...Object.entries(scopes).map(([name, scope]) => [name, membersOf(scope, sentryOwnMembers)] as const),
    ["identity", Readers.isOfTracer(storage) ? scopes : undefined]
  ])

const baggageKey = Symbol.for("OpenTelemetry Baggage Key")

export const isContext = (store: unknown): boolean =>
  hasMethod(store, "getValue") && hasMethod(store, "setValue") && hasMethod(store, "deleteValue")

/**
 * The baggage of an OpenTelemetry context, and its values under the program's keys: all but those of OpenTelemetry and
 * Next.js, such as the active span. One of the values may be Sentry's scopes.
 */
const ofContext = (storage: Storage, context: object): unknown => {
  const baggage: unknown = Object(context).getValue(baggageKey)
  const ofProgram = valuesOf(context).filter(([key]) => !/^(?:opentelemetry|next\.)/i.test(Object(key).description))
  return dataOf([
    ["baggage", hasMethod(baggage, "getAllEntries") ? dataOf(Object(baggage).getAllEntries()) : baggage],
    ...ofProgram.map(([key, value]) => [key, isScopes(value) ? ofScopes(storage, value) : value] as const)
  ])
}

/** Matches the tags by which dd-trace describes a span, its process and its request. */
const ofDatadog =
  /^(?:(?:_dd|http|network|span|resource|service|express|db|out|peer)\..*|service|component|env|version|language|process_id|runtime-id)$/

/** The baggage of a span of dd-trace, and the program's tags on that span and on the request's span (`root`). */
const ofSpan = (span: unknown): unknown => {
  if (!hasMethod(span, "context")) return membersOf(span)
  const parts = partsOf(Object(span).context())
  // This version of dd-trace keeps them elsewhere, so only the span's identity is safe.
  if (parts === undefined) return span
  return dataOf([
    ["baggage", parts.baggage],
    ["tags", membersOf(parts.tags, ofDatadog)],
    ["root", membersOf(parts.root, ofDatadog)]
  ])
}

/**
 * What goes into a key for `current`, the caller's value of `storage`. For a tracer's store that is the program's data,
 * or undefined if it has none. Any other store is returned as it is.
 */
export const of = (storage: Storage, current: unknown): unknown => {
  // dd-trace's subclass of `AsyncLocalStorage` is recognized by this method.
  const isOfDatadog = hasMethod(storage, "getHandle")
  // On a Node.js without async context frames, dd-trace's value is only a handle, which its `getStore` looks up.
  const store: unknown = isOfDatadog && current !== undefined ? Object(storage).getStore(current) : current
  if (!isObject(store)) return store
  if (isContext(store)) return ofContext(storage, store)
  if (isScopes(store)) return ofScopes(storage, store)
  if (!isOfDatadog || !ValueKinds.isPlain(store)) return store
  return dataOf(Object.entries(store).map(([name, value]) => [name, name === "span" ? ofSpan(value) : value]))
}
