/**
 * The entries of one adapter's store, which can be cleared all at once, although GhostDB cannot list keys.
 *
 * An entry is `{ "generation": <string>, "value": <JSON>, "expiresAt": <milliseconds since the epoch, or null>
 * }`. It is valid only while its generation is the `id` of the store's stamp: see Stamps. `clear` makes a new stamp.
 * Losing the stamp, to an eviction or a restart, loses entries but never revives any.
 *
 * A `set` during a `clear` is lost with the other entries. Cleared entries stay on the nodes until they are
 * overwritten, expire, or are evicted. Every command also reads the stamp from its node.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Intent from "../backend/Intent.js"
import * as ManyKeys from "../backend/ManyKeys.js"
import * as Outage from "../backend/Outage.js"
import * as PerClient from "../backend/PerClient.js"
import type * as ReservedKeys from "../backend/ReservedKeys.js"
import * as SafeDecode from "../cache/entry/SafeDecode.js"
import * as Calls from "../cache/flight/SingleFlight.js"
import * as Stamps from "../cache/tags/TagVersions.js"
import * as Fence from "../model/Fence.js"
import { fromEither } from "../model/fromEither.js"
import type { KeyError, NoMoreServers } from "../model/GhostDBError.js"
import type { GhostDBService, StoreResult } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"
import * as JsonCodec from "../model/JsonCodec.js"
import { illegal, shown } from "../model/shown.js"
import { ttlForServer } from "../model/Ttl.js"
import * as Fibers from "../runtime/Fibers.js"
import type { Refills } from "./Refills.js"

/**
 * The entries of one namespace. TTLs are in milliseconds, `Infinity` for never, and exact by the `Clock`. If the client
 * fails open, an outage counts as a miss, and writes are dropped.
 */
export interface Namespace {
  readonly get: (key: string) => Effect.Effect<Option.Option<unknown>, NoMoreServers | KeyError>
  readonly getMany: (
    keys: ReadonlyArray<string>
  ) => Effect.Effect<Array<Option.Option<unknown>>, NoMoreServers | KeyError>
  /** `NOT_STORED` if it is too large. A value that JSON cannot represent exactly is a defect that names the path. */
  readonly set: (
    key: string,
    value: unknown,
    ttl: number
  ) => Effect.Effect<StoreResult | "OUTAGE", NoMoreServers | KeyError>
  /** `NOT_STORED` when any of them is not. */
  readonly setMany: (
    entries: Iterable<readonly [key: string, value: unknown, ttl: number]>
  ) => Effect.Effect<StoreResult | "OUTAGE", NoMoreServers | KeyError>
  readonly remove: (key: string) => Effect.Effect<void, NoMoreServers | KeyError>
  readonly clear: Effect.Effect<void, NoMoreServers | KeyError>
}

const decode = SafeDecode.decoderOption(
  Schema.Struct({
    generation: Schema.String,
    value: Schema.Unknown,
    expiresAt: Schema.NullOr(Schema.Finite)
  })
)

const absent = Either.right(Option.none<Json>())

/** The value of a valid entry. A value in another format counts as a miss. */
const valueOf = (json: Json, generation: string, now: number): Option.Option<unknown> =>
  Option.flatMap(decode(json), ({ expiresAt, generation: own, value }) =>
    own === generation && (expiresAt === null || expiresAt > now) ? Option.some(value) : Option.none()
  )

/** Throws on a value that JSON cannot represent exactly (a defect inside an Effect). */
const storable = (key: string, value: unknown): Json => {
  const wrong = JsonCodec.unstorable(value)
  // It has just been checked.
  if (wrong === undefined) return value as Json
  throw illegal(`the value for the key ${shown(key)} is not JSON: ${wrong.found} at ${JsonCodec.showPath(wrong.path)}`)
}

/**
 * A namespace of the client, in its own part of the key space. With `refills`, a value that a fiber sets after it found
 * none counts as loaded, and does not replace what another process has written since.
 */
export const make = (db: GhostDBService, space: ReservedKeys.Space, refills?: Refills): Namespace => {
  const { failsOpen } = PerClient.of(db)
  // The answers of a client that fails open do not show whether a value was too large or no node served it.
  const orElse = <A, B, E>(
    answer: B,
    self: Effect.Effect<A, E | NoMoreServers>
  ): Effect.Effect<A | B, E | NoMoreServers> =>
    failsOpen
      ? Effect.catchIf(
          Intent.run({ strict: true }, self),
          (error): error is E & NoMoreServers => Outage.isOutage(error),
          (error) => Effect.as(Outage.record(PerClient.of(db), error), answer)
        )
      : self

  const many = ManyKeys.of(db)
  const outages = (results: Iterable<ManyKeys.KeyResult<unknown>>) =>
    [...results].flatMap((result) => (Either.isLeft(result) && Outage.isOutage(result.left) ? [result.left] : []))

  /** Remembers that a fiber has found no values: it may load them now. */
  const begin = (
    refills: Refills,
    fiber: Fiber.RuntimeFiber<unknown, unknown>,
    missing: ReadonlyMap<string, ManyKeys.KeyResult<Option.Option<Json>>>,
    stamp: Option.Option<Stamps.Stamp>
  ) =>
    Effect.gen(function* () {
      // Whoever clears the namespace later makes another one. In an outage nobody does, since that would end all
      // values.
      const current = Option.isSome(stamp)
        ? stamp
        : yield* Effect.option(Intent.run({ strict: true }, Stamps.readOrMake(db, space.generation)))
      const generation = Option.getOrUndefined(current)?.id
      const missed = Array.from(missing, ([key, found]) => ({
        key,
        // What is loaded in an outage never holds.
        fence: Either.isRight(found) && generation !== undefined ? Fence.of(found.right) : Fence.broken()
      }))
      const fences = yield* ManyKeys.fences(db, missed, true)
      const foundAt = Fibers.now(Fibers.clockOf(fiber))
      for (const [at, { key }] of missed.entries()) {
        refills.begin(fiber, key, { fence: fences[at], generation: generation ?? "", foundAt })
      }
    })

  const getMany: Namespace["getMany"] = (keys) => {
    const entryKeys = keys.map(space.entry)
    const read = Effect.map(many.get([space.generation, ...entryKeys]), (results) =>
      ManyKeys.zip([space.generation, ...entryKeys], results)
    )
    const get = Effect.fnUntraced(function* (fiber: Fiber.RuntimeFiber<unknown, unknown>) {
      const results = yield* failsOpen ? Intent.run({ strict: true }, read) : read
      const [outage, ...others] = failsOpen ? outages(results.values()) : []
      if (outage !== undefined) yield* Outage.record(PerClient.of(db), outage, others.length + 1)
      const found = (key: string) => {
        const result = results.get(key) ?? absent
        return fromEither(failsOpen && Either.isLeft(result) && Outage.isOutage(result.left) ? absent : result)
      }
      const stamp = yield* Stamps.settle(db, space.generation, yield* found(space.generation))
      const now = yield* Clock.currentTimeMillis
      const values: Array<Option.Option<unknown>> = []
      for (const key of entryKeys) {
        const json = yield* found(key)
        values.push(
          Option.isNone(json) || Option.isNone(stamp) ? Option.none() : valueOf(json.value, stamp.value.id, now)
        )
      }
      const missing = entryKeys.filter((_, at) => Option.isNone(values[at] ?? Option.none()))
      if (refills !== undefined && missing.length > 0) {
        yield* begin(refills, fiber, new Map(missing.map((key) => [key, results.get(key) ?? absent])), stamp)
      }
      return values
    })
    return Fibers.withCaller(get)
  }

  const setMany: Namespace["setMany"] = (entries) => {
    const set = Effect.fnUntraced(function* (fiber: Fiber.RuntimeFiber<unknown, unknown>) {
      const now = yield* Clock.currentTimeMillis
      const setAt = Fibers.now(Fibers.clockOf(fiber))
      const checked = Array.from(entries, ([key, value, ttl]) => {
        const json = storable(key, value)
        return { key: space.entry(key), value: json, ttl, refill: refills?.end(fiber, space.entry(key), setAt) }
      })
      const isLoaded = checked.every(({ refill }) => refill !== undefined)
      const current = isLoaded ? "" : (yield* Stamps.readOrMake(db, space.generation)).id
      const answers = yield* Calls.putFenced(
        db,
        checked.map(({ key, refill, ttl, value }) => ({
          key,
          value: {
            generation: refill?.generation ?? current,
            value,
            expiresAt: Number.isFinite(ttl) ? now + ttl : null
          },
          ttl: ttlForServer(ttl),
          fence: refill?.fence
        }))
      )
      const results = yield* fromEither(Either.all(answers))
      // Where there is a newer value, all is as if this one had come first.
      const isLost = checked.some(
        ({ refill }, at) => results[at] === "NOT_STORED" && refill?.fence?.isOutdated !== true
      )
      return isLost ? "NOT_STORED" : "STORED"
    })
    return orElse("OUTAGE" as const, Fibers.withCaller(set))
  }

  /** Runs a write of a fiber that ends what it has found. */
  const ending = <A, E>(
    end: (refills: Refills, fiber: Fiber.RuntimeFiber<unknown, unknown>) => void,
    write: Effect.Effect<A, E>
  ) =>
    refills === undefined
      ? write
      : Fibers.withCaller<A, E>((fiber) => {
          end(refills, fiber)
          return write
        })

  return {
    get: (key) => Effect.map(getMany([key]), ([value]) => value ?? Option.none()),
    getMany,
    set: (key, value, ttl) => setMany([[key, value, ttl]]),
    setMany,
    remove: (key) =>
      ending(
        (refills, fiber) => refills.end(fiber, space.entry(key), 0),
        orElse(undefined, Effect.asVoid(db.delete(space.entry(key))))
      ),
    clear: ending((refills, fiber) => refills.endAll(fiber), orElse(undefined, Stamps.renew(db, [space.generation])))
  }
}
