/**
 * A **marker** is a small entry which says that some tenant has stored a value under a key by `put`. Say Acme puts
 * `session:7` in its namespace, and a job without a tenant deletes `session:7`. The job means Acme's value too, but
 * cannot find it. So the job's removal looks for the marker, and is refused if there is one.
 *
 * A tag that all tenants share could end the value instead. But a tag's **version**, the small entry that records its
 * expiry, may be evicted. That ends the tag's entries too, and a value that was put may have no other source.
 *
 * A marker is stored and read like a version, under a reserved tag name that no entry depends on. Hits of the value
 * read the marker, so that a server evicts it no earlier than the value, and store it again if it is lost.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as TagState from "./TagState.ts"
import * as TagVersions from "./TagVersions.ts"

/** The key of the marker for a store's key, with or without its namespace. */
export const keyOf = (key: string): string => ReservedKeys.tag(`\u0001written:${ReservedKeys.outOfNamespace(key).text}`)

/** `strict` reports an outage instead of hiding it as a miss. A silent server delays a marker's read by 500 ms. */
const options = { strict: true, readTimeout: 500 } as const

/** A value that a tenant has put. `lifetime` is for how many more milliseconds it is used. */
export interface Written {
  readonly key: string
  readonly lifetime: number
}

/** A marker's lifetime. It is finite even for a value without a TTL, or the marker would outlive that for good. */
const lifeOf = ({ lifetime }: Written): number => (Number.isFinite(lifetime) ? lifetime : TagState.longestLife)

/**
 * The entry to store as a marker. Nothing is expired: `TagState.expired` only makes a version with a random id, which
 * lasts until the given time. `true` keeps the entry from being among the first that a node evicts.
 */
const markerOf = (value: Written, now: number) =>
  TagVersions.entryOf(keyOf(value.key), TagState.expired(TagState.unknown, now, now + lifeOf(value)), now, true)

/** Whether a marker is lost, or expires before `share` (0 to 1) of the value's remaining life has passed. */
const isDue = (marker: TagState.TagState | undefined, value: Written, now: number, share: number): boolean =>
  marker?._tag === "Missing" || (marker?._tag === "Version" && marker.until < now + lifeOf(value) * share)

/** Stores the markers that are due. It reads them first: tenants share a marker, and none may shorten it. */
const extend = (backend: Backend, values: ReadonlyArray<Written>, now: number, share: number): Effect.Effect<void> => {
  const keys = values.map(({ key }) => keyOf(key))
  return Effect.flatMap(TagVersions.read(backend, keys, /* fresh */ true), (states) => {
    const due = values.flatMap((one) => (isDue(states.get(keyOf(one.key)), one, now, share) ? markerOf(one, now) : []))
    return due.length === 0 ? Effect.void : Effect.asVoid(backend.put(due, options))
  })
}

/**
 * Adds the markers of values that are put. A marker that exists already is extended in the background, to the value's
 * whole life. After an outage, a later hit stores the marker.
 */
export const store = (backend: Backend, values: ReadonlyArray<Written>, now: number): Effect.Effect<void> => {
  const markers = values.map((value) => markerOf(value, now))
  return Effect.flatMap(backend.add(markers, options), (results) => {
    const existing = values.filter((_, at) => results[at]?._tag === "Success" && results[at].success !== "STORED")
    return existing.length === 0 ? Effect.void : backend.context.forkWrite(extend(backend, existing, now, 1))
  })
}

/**
 * After a hit of a value, renews its marker in the background, unless that covers half of the value's remaining life.
 * `marker` is the marker's state, if the lookup has read it. Gives undefined if there is nothing to do.
 */
export const renew = (
  backend: Backend,
  value: Written,
  marker: TagState.TagState | undefined,
  now: number
): Effect.Effect<void> | undefined => {
  // An unread marker is read now, so that the server sees it used as often as the value. Not so behind a near cache,
  // whose hits do not reach the server for the value either.
  const mayBeDue = marker === undefined ? !backend.isNear : isDue(marker, value, now, 0.5)
  return mayBeDue ? backend.context.forkWrite(extend(backend, [value], now, 0.5)) : undefined
}

/** Whether one of these keys has a marker, as read past near caches. It is false in an outage. */
export const isAnyMarked = (backend: Backend, keys: ReadonlyArray<string>): Effect.Effect<boolean> =>
  Effect.map(backend.getMany(keys.map(keyOf), { ...options, fresh: true, holdFor: 0 }), (reads) =>
    reads.some((read) => Result.isSuccess(read) && read.success._tag === "Hit")
  )
