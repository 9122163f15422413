/** Stores the results of a cache-aside effect or loader. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type { ParseError } from "effect/ParseResult"
import type { NoMoreServers } from "../model/GhostDBError.js"
import type { GhostDBService } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"
import { Ttl } from "../model/Ttl.js"
import * as CacheEvents from "./CacheEvents.js"
import * as CallState from "./CallState.js"
import * as Calls from "./Calls.js"
import type { Door } from "./Door.js"
import * as Entries from "./Entries.js"
import * as EntryFormat from "./EntryFormat.js"
import type * as Freshness from "./Freshness.js"
import * as ManyKeys from "./ManyKeys.js"
import * as Outage from "./Outage.js"
import * as PerClient from "./PerClient.js"
import * as Stamps from "./Stamps.js"

/** How failures of the effect are cached. */
export interface Failures<F, R> {
  /** In milliseconds. */
  readonly lifetime: number
  readonly decode: (json: unknown) => Effect.Effect<F, ParseError, R>
  /** The JSON of a failure; none if it is not cached. */
  readonly encode: (error: unknown) => Effect.Effect<Option.Option<Json>, ParseError, R>
}

/** Where and how values are stored. */
export interface StoreTarget<A, R, F> {
  readonly db: GhostDBService
  readonly entries: Entries.Entries<A, R>
  readonly freshness: Freshness.Freshness<A>
  readonly failures: Failures<F, R> | undefined
  readonly state: Door
}

/** A value that was loaded. */
export interface Loaded<A> extends Calls.Stored {
  readonly value: A
}

/** A value that was loaded, and the result of storing it. */
export interface Ran<A> {
  readonly _tag: "Ran"
  readonly value: A
  /** None if the value was not stored, and so not encoded. */
  readonly json: Option.Option<Json>
  readonly outage: Option.Option<NoMoreServers>
}

/** A value without further information. */
export const ran = <A>(
  value: A,
  json: Option.Option<Json> = Option.none(),
  outage: Option.Option<NoMoreServers> = Option.none()
): Ran<A> => ({ _tag: "Ran", value, json, outage })

/** Removes the entries of keys that have no new value to store: the old one would be served in its place. */
export const end = (
  { db, state }: Pick<StoreTarget<unknown, unknown, unknown>, "db" | "state">,
  ended: ReadonlyArray<Calls.Stored>
): Effect.Effect<unknown> =>
  ended.length === 0
    ? Effect.void
    : Calls.of(state).store(ended, (wanted) => ManyKeys.of(db).delete(wanted.map(({ call }) => call.key)))

/**
 * Stores values in one operation, each with the TTL of the options. The results are by key. The caller gets its value even if
 * storing fails; a value that cannot be encoded is a defect of its call. If `isRefresh` is set, a value that is not stored ends
 * the old one.
 */
export const store = <A, R, F>(
  { db, entries, freshness, state }: StoreTarget<A, R, F>,
  loaded: ReadonlyArray<Loaded<A>>,
  time: Entries.LoadTime,
  isRefresh = false
): Effect.Effect<ReadonlyMap<string, Exit.Exit<Ran<A>>>, never, R> =>
  Effect.gen(function* () {
    const notStored = (call: Calls.Call) => {
      CacheEvents.emit(state.shared.listeners, "NotStored", call.key)
      return isRefresh ? end({ db, state }, [{ call }]) : Effect.void
    }
    const results = new Map<string, Exit.Exit<Ran<A>>>()
    const writes: Array<Loaded<A> & Entries.Prepared> = []
    const values = loaded.map(({ call, value }) => [call.key, value] as const)
    for (const [at, one] of (yield* Entries.prepare(db, entries, values, freshness, time)).entries()) {
      // They are in the order of the values.
      const { call, fence, value } = loaded[at] as Loaded<A>
      results.set(call.key, Exit.succeed(ran(value)))
      if (Exit.isSuccess(one) && one.value !== undefined) {
        writes.push({ call, fence, value, ...one.value })
        continue
      }
      const error = Exit.isFailure(one) ? Cause.failureOption(one.cause) : Option.none()
      if (Option.isSome(error)) results.set(call.key, Exit.die(error.value))
      else {
        if (Exit.isFailure(one)) yield* Outage.recordNotStored(db, call.key, one.cause)
        yield* notStored(call)
      }
    }
    if (writes.length === 0) return results
    const answers = yield* Calls.of(state).store(writes, (wanted) =>
      Effect.map(ManyKeys.of(db).put(wanted.map(({ entry }) => entry)), (results) =>
        ManyKeys.zip(
          wanted.map(({ call }) => call.key),
          results
        )
      )
    )
    yield* checkStamps({ db, state }, writes)
    const outages: Array<NoMoreServers> = []
    for (const { call, json, value } of writes) {
      const answer = answers.get(call.key)
      const outage = answer?._tag === "Left" && Outage.isOutage(answer.left) ? answer.left : undefined
      if (outage !== undefined) {
        outages.push(outage)
        // No server has said whether the key was written meanwhile: whoever joined the load looks again.
        Calls.of(state).refuse(call)
      }
      const isStored = answer?._tag === "Right" && answer.right === "STORED"
      if (outage === undefined && !isStored) yield* notStored(call)
      else CacheEvents.emit(state.shared.listeners, isStored ? "Stored" : "Outage", call.key)
      results.set(call.key, Exit.succeed(ran(value, Option.some(json), Option.fromNullable(outage))))
    }
    const [outage] = outages
    if (outage !== undefined && freshness.onOutage === "run") yield* Outage.record(db, outage, outages.length)
    return results
  })

/**
 * Whether a tag expired, or the store was cleared, while something was loaded that other callers wait for: they may have begun after
 * that.
 */
const checkStamps = (
  { db, state }: Pick<StoreTarget<unknown, unknown, unknown>, "db" | "state">,
  loaded: ReadonlyArray<Calls.Stored & Pick<Entries.Prepared, "loadedAt" | "stamps">>
): Effect.Effect<void> => {
  const joined = loaded.filter(({ call, stamps }) => call.isShared && stamps.length > 0)
  if (joined.length === 0) return Effect.void
  const keys = new Set(joined.flatMap(({ stamps }) => stamps))
  return Effect.map(Stamps.readKeptMany(db, [...keys]), (found) => {
    for (const { call, loadedAt, stamps } of joined) {
      const own = Either.all(stamps.flatMap((key) => found.get(key) ?? []))
      if (Either.isRight(own) && own.right.some((stamp) => Stamps.hasEnded(stamp, loadedAt))) {
        Calls.of(state).refuse(call)
      }
    }
  })
}

/** Stores values in the background, unless their keys are written meanwhile. */
export const storeLater = <A, R, F>(
  target: StoreTarget<A, R, F>,
  loaded: ReadonlyArray<Loaded<A>>,
  time: Entries.LoadTime
): Effect.Effect<ReadonlyMap<string, Exit.Exit<Ran<A>>>, never, R> =>
  Effect.suspend(() => {
    const calls = Calls.of(target.state)
    const own = loaded
      .filter(({ call }) => CallState.isWanted(call.state))
      .map(({ call, fence, value }) => ({ call: calls.watch(call.key), fence, value }))
    return Effect.as(
      PerClient.fork(target.state, store(target, own, time), () => {
        for (const { call } of own) calls.end(call)
      }),
      new Map(loaded.map(({ call, value }) => [call.key, Exit.succeed(ran(value))]))
    )
  }).pipe(Effect.uninterruptible)

/**
 * Caches a failure of the effect for each key, if the options say so. If that fails, the caller still gets the effect's
 * failure.
 */
export const remember = <A, R, F>(
  { db, entries, failures, freshness, state }: StoreTarget<A, R, F>,
  failed: ReadonlyArray<Calls.Stored>,
  error: unknown,
  start: Stamps.LoadStart
): Effect.Effect<void, never, R> => {
  const [first] = failed
  if (failures === undefined || first === undefined) return Effect.void
  return Effect.gen(function* () {
    const json = yield* failures.encode(error)
    if (Option.isNone(json)) return
    const expiresAt = (yield* Clock.currentTimeMillis) + failures.lifetime
    const tags = freshness.failureTags
    const stamps = entries.stampKeys(tags)
    const loadedAt = Stamps.loadedAt(db, start, stamps)
    const entry = { ...EntryFormat.value(json.value, expiresAt), _tag: "Failure", loadedAt, tags } as const
    const value = EntryFormat.exact.write(entry)
    const ttl = Ttl.forServer(failures.lifetime)
    const results = yield* Calls.of(state).store(failed, (wanted) =>
      ManyKeys.of(db).put(wanted.map(({ call }) => ({ key: call.key, value, ttl })))
    )
    yield* checkStamps(
      { db, state },
      failed.map((one) => ({ ...one, stamps, loadedAt }))
    )
    const errors = results.flatMap((result) => (Either.isLeft(result) ? [result.left] : []))
    const outages = errors.filter(Outage.isOutage)
    const [outage] = outages
    if (outage !== undefined) {
      // As for values.
      for (const { call } of failed) Calls.of(state).refuse(call)
      yield* Outage.record(db, outage, outages.length)
    }
    const refused = errors.find((error) => !Outage.isOutage(error))
    if (refused !== undefined) yield* Outage.recordNotStored(db, first.call.key, Cause.fail(refused))
  }).pipe(
    Effect.catchAllCause((cause) =>
      Cause.isInterruptedOnly(cause) ? Effect.failCause(cause) : Outage.recordNotStored(db, first.call.key, cause)
    ),
    Effect.catchAll(() => Effect.void)
  )
}
