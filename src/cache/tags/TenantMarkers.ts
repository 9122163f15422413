/**
 * A **marker** is a small entry which says that some tenant has put a value under a key. A removal of that key outside
 * any tenant's namespace is meant for the tenants too, but cannot find their values. Nor can it end them through a
 * shared tag: a lost tag invalidates its entries too, and no load may be able to bring a put value back. So that
 * removal looks for the marker, and is refused if there is one.
 *
 * A marker is stored and read like a tag's version, under a reserved tag name that no entry depends on. Hits of the
 * value read the marker, so that a server evicts it no earlier than the value, and store it again if it is lost.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as TagState from "./TagState.ts"
import * as TagVersions from "./TagVersions.ts"

/** The key of the marker for a store's key, with or without its namespace. */
export const keyOf = (key: string): string => ReservedKeys.tag(`\u0001written:${ReservedKeys.outOfNamespace(key).text}`)

/** No call waits longer for a silent server because of a marker. */
const options = { strict: true, readTimeout: 500 } as const

/** A value that a tenant has put. `lifetime` is for how many more milliseconds it is used. */
export interface Written {
  readonly key: string
  readonly lifetime: number
}

/** The marker of a value without a TTL ends too, or it would stay for good once the value is removed. */
const lifeOf = ({ lifetime }: Written): number => (Number.isFinite(lifetime) ? lifetime : TagVersions.longestLife)

/** `TagState.expired` just makes a new version here. `true` keeps it from being among the first that a node evicts. */
const markerOf = (value: Written, now: number) =>
  TagVersions.entryOf(keyOf(value.key), TagState.expired(TagState.unknown, now, now + lifeOf(value)), now, true)

/** Whether a marker is lost, or expires before `share` (0 to 1) of the value's remaining life has passed. */
const isDue = (marker: TagState.TagState | undefined, value: Written, now: number, share: number): boolean =>
  marker?._tag === "Missing" || (marker?._tag === "Version" && marker.until < now + lifeOf(value) * share)

/** Reads the markers of values, and stores those that are due. Tenants share a marker, so none may shorten it. */
const extend = (backend: Backend, values: ReadonlyArray<Written>, now: number, share: number): Effect.Effect<void> => {
  const keys = values.map(({ key }) => keyOf(key))
  return Effect.flatMap(TagVersions.read(backend, keys, /* fresh */ true), (states) => {
    const due = values.flatMap((one) => (isDue(states.get(keyOf(one.key)), one, now, share) ? markerOf(one, now) : []))
    return due.length === 0 ? Effect.void : Effect.asVoid(backend.put(due, options))
  })
}

/** Gives values their markers. Those that exist are extended in the background. In an outage, a hit does it later. */
export const store = (backend: Backend, values: ReadonlyArray<Written>, now: number): Effect.Effect<void> => {
  const markers = values.map((value) => markerOf(value, now))
  return Effect.flatMap(backend.add(markers, options), (results) => {
    const existing = values.filter((_, at) => results[at]?._tag === "Success" && results[at].success !== "STORED")
    return existing.length === 0 ? Effect.void : backend.context.forkWrite(extend(backend, existing, now, 1))
  })
}

/** Renews the marker of a value that was found, in the background. `marker` is its state, if the lookup has read it. */
export const renew = (
  backend: Backend,
  value: Written,
  marker: TagState.TagState | undefined,
  now: number
): Effect.Effect<void> | undefined => {
  // A hit in a near cache does not protect the value from eviction on its server, so the marker needs no read.
  const mayBeDue = marker === undefined ? !backend.isNear : isDue(marker, value, now, 0.5)
  return mayBeDue ? backend.context.forkWrite(extend(backend, [value], now, 0.5)) : undefined
}

/** Whether one of these keys has a marker. In an outage, it has none. */
export const isAnyMarked = (backend: Backend, keys: ReadonlyArray<string>): Effect.Effect<boolean> =>
  Effect.map(backend.getMany(keys.map(keyOf), { ...options, fresh: true, holdFor: 0 }), (reads) =>
    reads.some((read) => Result.isSuccess(read) && read.success._tag === "Hit")
  )
