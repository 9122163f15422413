/**
 * A marker says that some tenant has a written value under a key. Such a value may have no other source, so it cannot
 * depend on a version that a server may lose. A removal outside namespaces cannot find it either. So that removal looks
 * for the marker, and is refused if there is one.
 *
 * A marker is stored as the version of a tag that no entry records. Hits read it, so that a server evicts it no earlier
 * than the value, and store it again if it is lost.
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

/** A tenant's written value, which is used for so many more milliseconds. */
export interface Written {
  readonly key: string
  readonly lifetime: number
}

/** The marker of a value without a TTL ends too, or it would stay for good once the value is removed. */
const lifeOf = ({ lifetime }: Written): number => (Number.isFinite(lifetime) ? lifetime : TagVersions.longestLife)

/** Stores the markers of values. In an outage, that is left to their next hit. */
export const store = (backend: Backend, values: ReadonlyArray<Written>, now: number): Effect.Effect<void> => {
  const markerOf = (value: Written) =>
    TagVersions.entryOf(keyOf(value.key), TagState.expired(TagState.unknown, now, now + lifeOf(value)), now, true)
  return Effect.asVoid(backend.put(values.map(markerOf), options))
}

/** Whether a marker is lost, or ends too early because another tenant has put a value with a shorter TTL. */
const isDue = (marker: TagState.TagState | undefined, value: Written, now: number): boolean =>
  marker?._tag === "Missing" || (marker?._tag === "Version" && marker.until < now + lifeOf(value) / 2)

/** Renews the marker of a value that was found, in the background. `marker` is its state, if the lookup has read it. */
export const renew = (
  backend: Backend,
  value: Written,
  marker: TagState.TagState | undefined,
  now: number
): Effect.Effect<void> | undefined => {
  const { forkWrite } = backend.context
  if (marker !== undefined) return isDue(marker, value, now) ? forkWrite(store(backend, [value], now)) : undefined
  // A hit in a near cache does not keep the value on its server either.
  if (backend.isNear) return undefined
  const key = keyOf(value.key)
  return forkWrite(
    Effect.flatMap(TagVersions.read(backend, [key], false), (states) =>
      isDue(states.get(key), value, now) ? store(backend, [value], now) : Effect.void
    )
  )
}

/** Whether one of these keys has a marker. In an outage, it has none. */
export const isAnyMarked = (backend: Backend, keys: ReadonlyArray<string>): Effect.Effect<boolean> =>
  Effect.map(backend.getMany(keys.map(keyOf), { ...options, fresh: true, holdFor: 0 }), (reads) =>
    reads.some((read) => Result.isSuccess(read) && read.success._tag === "Hit")
  )
