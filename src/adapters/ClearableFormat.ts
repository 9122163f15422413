/**
 * The stored form of an adapter's entries, which is
 * `{ "generation": <string>, "value": <JSON>, "expiresAt": <milliseconds since 1970, or null> }`. An entry is valid
 * only while its store has that generation. A **placeholder** is an entry that is never valid, and records that the
 * server has refused its value (`RefusedRefills.ts`).
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SafeDecode from "../cache/codec/SafeDecode.ts"
import type { Entry, Read } from "../core/backend/Backend.ts"
import type { Json } from "../core/model/Json.ts"
import { ttlForServer } from "../core/model/Ttl.ts"
import type { Refill } from "./Refills.ts"

/** A value to write, under the key that the server sees. */
export interface Write {
  readonly key: string
  readonly value: unknown
  readonly ttl: number
  /** Set if the fiber has missed the key before. */
  readonly refill?: Refill | undefined
}

/**
 * What tells placeholders apart. They have the same `series` as long as nothing but refusals of the same value has
 * happened to the key, and `count` is the number of those.
 */
const Refusals = Schema.Struct({ series: Schema.String, count: Schema.Int })

export const decode = SafeDecode.decoderOption(
  Schema.Struct({
    generation: Schema.String,
    value: Schema.Unknown,
    expiresAt: Schema.NullOr(Schema.Finite),
    refusals: Schema.optional(Refusals)
  })
)

/** The value of a valid entry. A value in another format counts as a miss. */
export const valueOf = (json: Json, generation: string, now: number): Option.Option<unknown> =>
  Option.flatMap(decode(json), ({ expiresAt, generation: own, value }) =>
    own === generation && (expiresAt === null || expiresAt > now) ? Option.some(value) : Option.none()
  )

export const entryOf = ({ key, ttl, value }: Write, generation: string, now: number): Entry => ({
  key,
  value: { generation, value, expiresAt: Number.isFinite(ttl) ? now + ttl : null },
  ttl: ttlForServer(ttl)
})

export const keysOf = (writes: ReadonlyArray<{ readonly key: string }>) => writes.map(({ key }) => key)

/** The generation of a placeholder. No real generation has this id, so the entry is a miss for all readers. */
export const refusedGeneration = "refused"

/** In milliseconds. */
const placeholderLife = 60_000

/** `before` has the refusals of the placeholder that this one replaces, if any. */
export const placeholderOf = ({ key, value }: Write, before?: typeof Refusals.Type): Entry => {
  const refusals = { series: before?.series ?? crypto.randomUUID(), count: (before?.count ?? 0) + 1 }
  return {
    key,
    value: { generation: refusedGeneration, value, expiresAt: 0, refusals },
    ttl: ttlForServer(placeholderLife)
  }
}

export const seriesOf = (read: Read): string | undefined =>
  read._tag === "Hit" ? Option.getOrUndefined(decode(read.value))?.refusals?.series : undefined
