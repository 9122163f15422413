/**
 * Stamps: entries of this package that invalidate older entries. GhostDB cannot list keys, so a reader compares each entry
 * with the stamps that apply to it.
 *
 * A stamp is `{ "at": <milliseconds since the epoch>, "id": <random> }`, and the latest one is valid. A node that was down
 * may return with an older stamp. A process that has seen the later one ignores the older one, and writes the later one again
 * when it reads the older one or a node returns. A node of this package says since when it knows of all writes: where it has no stamp,
 * entries from before count as ended. One gap remains with other servers: if the node of a stamp is lost for good or evicts it, and no
 * process that has seen it still runs, invalidated entries become valid again.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Fence from "../model/Fence.js"
import { fromEither } from "../model/fromEither.js"
import type { KeyError, NoMoreServers } from "../model/GhostDBError.js"
import type { GhostDBService } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"
import { Ttl } from "../model/Ttl.js"
import * as Fibers from "../runtime/Fibers.js"
import { Lru } from "../runtime/Lru.js"
import * as Calls from "./Calls.js"
import * as Intent from "./Intent.js"
import * as ManyKeys from "./ManyKeys.js"
import * as PerClient from "./PerClient.js"

/** The time at which entries were invalidated. */
export interface Stamp {
  readonly at: number
  readonly id: string
}

const decode = Schema.decodeUnknownOption(Schema.Struct({ at: Schema.Finite, id: Schema.String }))

/** The maximum number of stamps that a process remembers; the least recently used are dropped. */
const capacity = 10_000

/** When loading started: the time, and which stamps this process knew then. */
export interface LoadStart {
  readonly at: number
  readonly known: number
}

/** The stamps that this process knows, for one client. */
class Memory {
  readonly #latest = new Lru<string, { readonly stamp: Stamp; readonly order: number }>(capacity)
  #order = 0
  /** The latest `loadedAt` that this process has given to an entry. It is later than the current time if the clock was set back. */
  #newest = Number.NEGATIVE_INFINITY
  isHealing = false

  latest(key: string): Stamp | undefined {
    return this.#latest.get(key)?.stamp
  }

  entries(): ReadonlyArray<readonly [key: string, stamp: Stamp]> {
    return Array.from(this.#latest, ([key, { stamp }]) => [key, stamp])
  }

  remember(key: string, stamp: Stamp): void {
    this.#latest.set(key, { stamp, order: this.#order++ })
  }

  begin(now: number): LoadStart {
    return { at: now, known: this.#order }
  }

  /** The `loadedAt` of an entry: later than all its stamps that were known at the start, even if their times are equal. */
  loadedAt({ at, known }: LoadStart, keys: ReadonlyArray<string>): number {
    let loadedAt = at
    let endsAt = Number.POSITIVE_INFINITY
    for (const key of keys) {
      const latest = this.#latest.get(key)
      if (latest === undefined) continue
      if (latest.order < known) loadedAt = Math.max(loadedAt, latest.stamp.at + 1)
      // A stamp that arrived since the start invalidates the entry, even if an older one has the same time.
      else if (latest.stamp.at >= at) endsAt = Math.min(endsAt, latest.stamp.at)
    }
    const own = Math.min(loadedAt, endsAt)
    this.#newest = Math.max(this.#newest, own)
    return own
  }

  /** A stamp with the current time, but later than the known one, and not earlier than any entry that this process has written. */
  next(key: string, now: number): Stamp {
    return { at: Math.max(now, this.#newest, (this.latest(key)?.at ?? now - 1) + 1), id: crypto.randomUUID() }
  }
}

const memories = /* @__PURE__ */ PerClient.slot(() => new Memory())

const memoryOf = (db: GhostDBService) => memories(PerClient.of(db))

const isLater = (one: Stamp, other: Stamp) => one.at > other.at || (one.at === other.at && one.id > other.id)

/** Must be called before loading anything that stamps can invalidate. */
export const begin = (db: GhostDBService): Effect.Effect<LoadStart> =>
  Effect.map(Clock.currentTimeMillis, (now) => memoryOf(db).begin(now))

/** The `loadedAt` of an entry that the stamps with these keys can invalidate. */
export const loadedAt = (db: GhostDBService, start: LoadStart, keys: ReadonlyArray<string>): number =>
  keys.length === 0 ? Number.NEGATIVE_INFINITY : memoryOf(db).loadedAt(start, keys)

/** The `id` of a stamp that a node may have lost. */
const lost = ""

/** Whether a stamp has ended what was loaded at a time. One that may be lost ends no entry without that time. */
export const hasEnded = (stamp: Option.Option<Stamp>, loadedAt: number): boolean =>
  Option.exists(stamp, ({ at, id }) => at >= loadedAt && (id !== lost || Number.isFinite(loadedAt)))

const rewrite = (db: GhostDBService, key: string, { at, id }: Stamp) => Effect.ignore(db.put(key, { at, id }))

/** Writes the remembered stamps again whenever a node returns: it may have kept older ones. */
const heal = (db: GhostDBService): Effect.Effect<void> =>
  Effect.suspend(() => {
    const memory = memoryOf(db)
    const state = PerClient.of(db)
    // A hand-written service may have an endless topology stream, and no scope to end this fiber.
    if (memory.isHealing || state.shared.scope === undefined) return Effect.void
    memory.isHealing = true
    let live = new Set<string>()
    return db.topology.pipe(
      Stream.runForEach((topology) => {
        const before = live
        live = new Set(topology.live.map(({ node }) => node))
        const hasReturned = before.size > 0 && [...live].some((node) => !before.has(node))
        return hasReturned
          ? Effect.forEach(memory.entries(), ([key, stamp]) => rewrite(db, key, stamp), {
              concurrency: 16,
              discard: true
            })
          : Effect.void
      }),
      (healing) => PerClient.fork(state, healing),
      Effect.asVoid
    )
  })

/** The stamp that a node holds. It is remembered if it is later than the known one. */
const see = (db: GhostDBService, key: string, found: Option.Option<Json>): Option.Option<Stamp> => {
  const memory = memoryOf(db)
  const stamp = Option.flatMap(found, decode)
  const remembered = memory.latest(key)
  if (Option.isSome(stamp) && (remembered === undefined || isLater(stamp.value, remembered))) {
    memory.remember(key, stamp.value)
  }
  return stamp
}

/** A node that has no stamp may have lost one from before the time since when it knows of all writes. */
const lostStamp = (found: Option.Option<Json>): Option.Option<Stamp> => {
  const since = Fence.of(found)?.since ?? Number.NaN
  return Number.isFinite(since) ? Option.some({ at: since - 1, id: lost }) : Option.none()
}

/** The latest stamp for a key; none if there never was one, or it was lost. */
export const read = (db: GhostDBService, key: string): Effect.Effect<Option.Option<Stamp>, NoMoreServers | KeyError> =>
  Effect.flatMap(db.get(key), (found) => settle(db, key, found))

/** The latest stamp for a key whose value has already been read: {@link read} without the request. */
export const settle = (
  db: GhostDBService,
  key: string,
  found: Option.Option<Json>
): Effect.Effect<Option.Option<Stamp>> => Effect.suspend(() => latest(db, key, found, false))

/**
 * The later one of the stamp that a node holds and the remembered one, which is written again if the node's is older; with
 * `isKept`, also if the node has lost it. Usually there is nothing to write, and the result needs no fiber.
 */
const latest = (
  db: GhostDBService,
  key: string,
  found: Option.Option<Json>,
  isKept: boolean
): Effect.Effect<Option.Option<Stamp>> => {
  const stamp = see(db, key, found)
  const remembered = memoryOf(db).latest(key)
  const held = isKept && Option.isNone(stamp) ? lostStamp(found) : stamp
  const isValid = Option.match(held, {
    onNone: () => !isKept,
    onSome: (stamp) => remembered === undefined || !isLater(remembered, stamp)
  })
  return remembered === undefined || isValid
    ? Fibers.succeed(held)
    : Effect.as(rewrite(db, key, remembered), Option.some(remembered))
}

/** {@link read} for many keys, but lost stamps are restored from memory and written again. */
export const readKeptMany = (
  db: GhostDBService,
  keys: ReadonlyArray<string>
): Effect.Effect<ReadonlyMap<string, Either.Either<Option.Option<Stamp>, NoMoreServers | KeyError>>> =>
  Effect.flatMap(ManyKeys.of(db).get(keys), (results) =>
    Effect.map(
      ManyKeys.eithers<Option.Option<Stamp>, NoMoreServers | KeyError, never>(
        keys.map((key, index) => {
          const result = results[index]
          return result !== undefined && Either.isLeft(result)
            ? Fibers.fail(result.left)
            : latest(db, key, result?.right ?? Option.none(), true)
        })
      ),
      (stamps) => ManyKeys.zip(keys, stamps)
    )
  )

/** Makes a stamp later than any that this process knows. It takes effect in this process even if it is not stored. */
const declare = (db: GhostDBService, key: string): Effect.Effect<Stamp> =>
  Effect.flatMap(Clock.currentTimeMillis, (now) => {
    const memory = memoryOf(db)
    const stamp = memory.next(key, now)
    memory.remember(key, stamp)
    // Later callers must not get a value whose loading started before the stamp.
    Calls.of(PerClient.of(db)).retire()
    return Effect.as(heal(db), stamp)
  })

/**
 * Makes stamps later than the stored ones, which it reads first because clocks may differ. Reading and writing share one
 * deadline: if reading has used it up, nothing is written.
 */
export const renew = (
  db: GhostDBService,
  keys: ReadonlyArray<string>,
  _keepStale = false
): Effect.Effect<void, NoMoreServers | KeyError> =>
  Effect.gen(function* () {
    const many = ManyKeys.of(db)
    const clock = yield* Effect.clock
    const startedAt = Fibers.now(clock)
    const found = yield* many.get(keys)
    const stamps = yield* Effect.forEach(keys, (key, index) => {
      const current = found[index]
      if (current !== undefined && Either.isRight(current)) see(db, key, current.right)
      return Effect.map(declare(db, key), (value) => ({ key, value, ttl: Ttl.forever }))
    })
    const isLate = Fibers.now(clock) >= startedAt + PerClient.of(db).shared.deadline
    yield* fromEither(Either.all(isLate ? found : yield* Intent.run({ startedAt }, many.put(stamps))))
  })

/**
 * The latest stamp for a key, or a new one if there is none. None if neither is possible. If several processes make one at
 * the same time, one of them wins.
 */
export const readOrMake = (
  db: GhostDBService,
  key: string
): Effect.Effect<Option.Option<Stamp>, NoMoreServers | KeyError> =>
  Effect.flatMap(read(db, key), (current) => {
    if (Option.isSome(current)) return Effect.succeed(current)
    return Effect.flatMap(Clock.currentTimeMillis, (now) => {
      const memory = memoryOf(db)
      const stamp = memory.next(key, now)
      return Effect.flatMap(db.add(key, { at: stamp.at, id: stamp.id }), (added) => {
        if (added === "STORED") {
          memory.remember(key, stamp)
          return Effect.succeedSome(stamp)
        }
        // Another process has just made one, or the reply was lost; otherwise the stored value is not a stamp.
        return Effect.flatMap(read(db, key), (other) =>
          Option.isSome(other)
            ? Effect.succeed(other)
            : Effect.flatMap(declare(db, key), ({ at, id }) =>
                Effect.as(db.put(key, { at, id }), Option.some({ at, id }))
              )
        )
      })
    })
  })
