/**
 * The entries of one adapter's store, which can be cleared all at once, although GhostDB cannot list keys.
 *
 * An entry is `{ "generation": <string>, "value": <JSON>, "expiresAt": <milliseconds since 1970, or null> }`. It is
 * valid only while its generation is the `id` of the store's version: see `Generation`.
 * `clear` writes a new version. Losing the version to an eviction or a restart loses entries, but never revives any.
 *
 * A `set` during a `clear` is lost with the other entries. Cleared entries stay on the nodes until they are
 * overwritten, expire, or are evicted. Every command also reads the version from its node.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Backend, Entry, KeyResult, Read } from "../backend/Backend.js"
import * as Batch from "../backend/Batch.js"
import * as FailOpen from "../backend/FailOpen.js"
import * as Outage from "../backend/Outage.js"
import type * as ReservedKeys from "../backend/ReservedKeys.js"
import * as Service from "../backend/Service.js"
import { expiryOf } from "../cache/entry/EntryFormat.js"
import * as SafeDecode from "../cache/entry/SafeDecode.js"
import * as Fill from "../cache/flight/Fill.js"
import { miss } from "../model/Answer.js"
import * as Fence from "../model/Fence.js"
import { fromEither } from "../model/fromEither.js"
import type { KeyError, NoMoreServers } from "../model/GhostDBError.js"
import type { GhostDBService, StoreResult } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"
import * as Losses from "../model/Losses.js"
import { illegal, shown } from "../model/shown.js"
import { ttlForServer } from "../model/Ttl.js"
import * as Fibers from "../runtime/Fibers.js"
import * as Generation from "./Generation.js"
import { Refills } from "./Refills.js"

/**
 * The entries of one namespace. TTLs are in milliseconds, `Infinity` for never, and exact by the `Clock`. If the client
 * fails open, an outage counts as a miss, and writes are dropped.
 */
export interface Namespace {
  readonly get: (key: string) => Effect.Effect<Option.Option<unknown>, NoMoreServers | KeyError>
  readonly getMany: (
    keys: ReadonlyArray<string>
  ) => Effect.Effect<Array<Option.Option<unknown>>, NoMoreServers | KeyError>
  /**
   * `NOT_STORED` if it is too large, and the old value is then removed. A value that JSON cannot represent exactly is a
   * defect that names the path.
   */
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

const absent: KeyResult<Read> = Either.right(miss)

/** The value of a valid entry. A value in another format counts as a miss. */
const valueOf = (json: Json, generation: string, now: number): Option.Option<unknown> =>
  Option.flatMap(decode(json), ({ expiresAt, generation: own, value }) =>
    own === generation && (expiresAt === null || expiresAt > now) ? Option.some(value) : Option.none()
  )

/** Throws on a value that JSON cannot represent exactly (a defect inside an Effect). */
const storable = (key: string, value: unknown): Json => {
  const wrong = Losses.unstorable(value)
  // It has just been checked.
  if (wrong === undefined) return value as Json
  throw illegal(`the value for the key ${shown(key)} is not JSON: ${wrong.found} at ${Losses.showPath(wrong.path)}`)
}

/**
 * A namespace of the client, in its own part of the key space. With `isRefilled`, a value that a fiber sets after it found
 * none counts as loaded, and does not replace what another process has written since.
 */
export const make = (db: GhostDBService, space: ReservedKeys.Space, { isRefilled = false } = {}): Namespace => {
  const { context, failsOpen } = Service.backendOf(db)
  // The namespace fails open by itself, because it has to tell an outage from a miss or from a value that is too large.
  const backend: Backend = FailOpen.strict(Service.backendOf(db))
  // A fiber that has ended can run nothing, so its fences are given back by a fiber of their own.
  const refills = isRefilled ? new Refills((unused) => Effect.runFork(Fill.release(backend, unused))) : undefined
  const orElse = <A, B, E>(
    answer: B,
    self: Effect.Effect<A, E | NoMoreServers>
  ): Effect.Effect<A | B, E | NoMoreServers> =>
    failsOpen
      ? Effect.catchIf(
          self,
          (error): error is E & NoMoreServers => Outage.isOutage(error),
          (error) => Effect.as(Outage.record(context, error), answer)
        )
      : self

  /** Takes fences for the keys that a fiber has missed, since it may load them now. */
  const beginRefills = Effect.fnUntraced(function* (
    refills: Refills,
    fiber: Fiber.RuntimeFiber<unknown, unknown>,
    missing: ReadonlyArray<readonly [key: string, KeyResult<Read>]>,
    found: string | undefined
  ) {
    // The values need a generation from before their load, so that a `clear` during the load invalidates them.
    const generation =
      found ?? Option.getOrUndefined(yield* Effect.option(Generation.readOrMake(backend, space.generation)))
    const targets = missing.map(([key, read]): Fill.Target => {
      // A value that was loaded in an outage is never stored.
      if (Either.isLeft(read) || generation === undefined) return { key, fence: Fence.broken }
      return { key, origin: read.right.origin, fence: read.right._tag === "Miss" ? read.right.fence : undefined }
    })
    const fenced = yield* Fill.withFences(backend, targets, true)
    const foundAt = Fibers.now(Fibers.clockOf(fiber))
    for (const target of fenced) refills.begin(fiber, target.key, { ...target, generation: generation ?? "", foundAt })
  })

  const getMany: Namespace["getMany"] = (keys) => {
    const entryKeys = keys.map(space.entry)
    const get = Effect.fnUntraced(function* (fiber: Fiber.RuntimeFiber<unknown, unknown>) {
      const all = [space.generation, ...entryKeys]
      const results = Batch.zip(all, yield* backend.getMany(all, { expiryOf }))
      const [outage, ...others] = failsOpen ? [...results.values()].filter(Outage.isOutageResult) : []
      if (outage !== undefined) yield* Outage.record(context, outage.left, others.length + 1)
      const found = (key: string) => {
        const result = results.get(key) ?? absent
        return fromEither(failsOpen && Outage.isOutageResult(result) ? absent : result)
      }
      const generation = Generation.of(yield* found(space.generation))
      const now = yield* Clock.currentTimeMillis
      const values: Array<Option.Option<unknown>> = []
      const missing: Array<readonly [string, KeyResult<Read>]> = []
      for (const key of entryKeys) {
        const read = yield* found(key)
        const value =
          read._tag === "Miss" || generation === undefined ? Option.none() : valueOf(read.value, generation, now)
        values.push(value)
        if (Option.isNone(value)) missing.push([key, results.get(key) ?? absent])
      }
      if (refills !== undefined && missing.length > 0) yield* beginRefills(refills, fiber, missing, generation)
      return values
    })
    const nothing = keys.map(() => Option.none())
    return orElse(nothing, Effect.zipRight(Generation.catchUp(backend, space.generation), Fibers.withCaller(get)))
  }

  const setMany: Namespace["setMany"] = (entries) => {
    const set = Effect.fnUntraced(function* (fiber: Fiber.RuntimeFiber<unknown, unknown>) {
      yield* Generation.catchUp(backend, space.generation)
      const now = yield* Clock.currentTimeMillis
      const setAt = Fibers.now(Fibers.clockOf(fiber))
      const checked = Array.from(entries, ([key, value, ttl]) => {
        const json = storable(key, value)
        return { key: space.entry(key), value: json, ttl, refill: refills?.end(fiber, space.entry(key), setAt) }
      })
      const entryOf = ({ key, ttl, value }: (typeof checked)[number], generation: string): Entry => ({
        key,
        value: { generation, value, expiresAt: Number.isFinite(ttl) ? now + ttl : null },
        ttl: ttlForServer(ttl)
      })
      const given = checked.filter(({ refill }) => refill === undefined)
      const generation = given.length === 0 ? "" : yield* Generation.readOrMake(backend, space.generation)
      const loaded = checked.flatMap((one) => (one.refill === undefined ? [] : entryOf(one, one.refill.generation)))
      const targets = checked.flatMap(({ refill }) => refill ?? [])
      const filled = yield* Fill.resume(backend, targets, "load", (fill) => fill.store(loaded))
      const written = yield* backend.put(given.map((one) => entryOf(one, generation)))
      const answers = yield* fromEither(Either.all([...filled.values(), ...written]))
      // A refused value counts as stored, as if it had come just before the write that replaced it.
      const keys = [...filled.keys(), ...given.map(({ key }) => key)]
      const unstored = keys.filter((_, at) => answers[at] !== "STORED" && answers[at] !== "REFUSED")
      if (unstored.length === 0) return "STORED"
      yield* fromEither(Either.all(yield* backend.delete(unstored)))
      return "NOT_STORED"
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
        orElse(undefined, Effect.asVoid(Batch.only(backend.delete([space.entry(key)]))))
      ),
    clear: ending(
      (refills, fiber) => refills.endAll(fiber),
      orElse(undefined, Generation.replace(backend, space.generation))
    )
  }
}
