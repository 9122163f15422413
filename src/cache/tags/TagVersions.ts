/**
 * Stamps: entries of this package that end other entries. GhostDB cannot list keys, so a reader compares each entry
 * with the stamps that apply to it: see `Marks`.
 *
 * A stamp is `{ "at": <milliseconds since the epoch>, "id": <random> }`, and later than the one that it replaces. A
 * process that finds an earlier one than it remembers, or none, writes a new one: the server has lost at least one. A
 * node of this package needs no such help, since it gives the lack of a stamp another name when it may have lost one.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Intent from "../../backend/Intent.js"
import * as ManyKeys from "../../backend/ManyKeys.js"
import * as PerClient from "../../backend/PerClient.js"
import * as Fence from "../../model/Fence.js"
import { fromEither } from "../../model/fromEither.js"
import type { KeyError, NoMoreServers } from "../../model/GhostDBError.js"
import type { GhostDBService } from "../../model/GhostDBService.js"
import type { Json } from "../../model/Json.js"
import { Ttl } from "../../model/Ttl.js"
import * as Fibers from "../../runtime/Fibers.js"
import { Lru } from "../../runtime/Lru.js"
import * as Calls from "../flight/SingleFlight.js"

/** The `id` of one that keeps stale values begins with that of the last one that did not, and a `~`. */
export interface Stamp {
  readonly at: number
  readonly id: string
}

const decode = Schema.decodeUnknownOption(Schema.Struct({ at: Schema.Finite, id: Schema.String }))

/** The maximum number of stamps that a process remembers; the least recently used are dropped. */
const capacity = 10_000

/** Stands for a stamp that is not there. One from until `at` may have been lost. */
const lackOf = (fence: Fence.Fence | undefined): Stamp => {
  const { name, since } = Fence.lackOf(fence)
  return Number.isNaN(since) ? unnamedLack : { at: since - 1, id: `?${name}` }
}

/** On servers that do not tell whether they have lost one. */
export const unnamedLack: Stamp = { at: -Infinity, id: "?" }

export const isLack = (id: string): boolean => id.startsWith("?") && !id.includes("~")

/** Whether it is the lack on a node that stands in, whose name has the terms of the owners. */
export const isInterim = (id: string): boolean => isLack(id) && id.includes(".")

/** The id of the last stamp that kept no stale values. */
export const hardOf = (id: string): string => id.split("~", 1)[0] ?? id

/** The stamps that this process knows, for one client. */
class Memory {
  readonly #latest = new Lru<string, { readonly stamp: Stamp; readonly order: number }>(capacity)
  /** How many stamps it has learned of. */
  order = 0
  isHealing = false

  latest(key: string): Stamp | undefined {
    return this.#latest.get(key)?.stamp
  }

  keys(): ReadonlyArray<string> {
    return Array.from(this.#latest, ([key]) => key)
  }

  remember(key: string, stamp: Stamp): void {
    this.#latest.set(key, { stamp, order: this.order++ })
  }

  /** Whether it knew the latest stamp of a key when {@link order} had this value. */
  knew(key: string, order: number): boolean {
    return (this.#latest.get(key)?.order ?? order) < order
  }

  /** A stamp with the current time, but later than the known one. It keeps what `kept` has not ended, as stale. */
  next(key: string, now: number, kept?: Stamp): Stamp {
    const id = `${kept === undefined ? "" : `${hardOf(kept.id)}~`}${crypto.randomUUID()}`
    return { at: Math.max(now, (this.latest(key)?.at ?? now - 1) + 1), id }
  }
}

const memories = /* @__PURE__ */ PerClient.slot(() => new Memory())

export const memoryOf = (db: GhostDBService): Memory => memories(PerClient.of(db))

const isLater = (one: Stamp, other: Stamp) => one.at > other.at || (one.at === other.at && one.id > other.id)

type Read = ManyKeys.KeyResult<Stamp>

/** The stamp that a server holds. It is remembered if it is later than the known one. */
const see = (memory: Memory, key: string, found: Option.Option<Json>): Stamp => {
  const stamp = Option.getOrUndefined(Option.flatMap(found, decode))
  if (stamp === undefined) return lackOf(Fence.of(found))
  if (isLater(stamp, memory.latest(key) ?? unnamedLack)) memory.remember(key, stamp)
  return stamp
}

const isBehind = (memory: Memory, key: string, stamp: Stamp) => isLater(memory.latest(key) ?? stamp, stamp)

/** What the servers hold, by key. An outage is never taken for the lack of a stamp. */
const fetchMany = (db: GhostDBService, keys: ReadonlyArray<string>, fresh: boolean) => {
  const read = ManyKeys.of(db).get(keys)
  const isPlain = !fresh && !PerClient.of(db).failsOpen
  return Effect.map(isPlain ? read : Intent.run({ fresh, strict: true }, read), (results) => {
    const memory = memoryOf(db)
    const stamps = new Map<string, Read>()
    for (const [at, key] of keys.entries()) {
      const result = results[at] ?? Either.right(Option.none())
      stamps.set(
        key,
        Either.map(result, (found) => see(memory, key, found))
      )
    }
    return stamps
  })
}

/** The latest stamps, by key. With `fresh`, not those of a near cache or of a raft follower. */
export const readMany = (
  db: GhostDBService,
  keys: ReadonlyArray<string>,
  fresh: boolean
): Effect.Effect<ReadonlyMap<string, Read>> =>
  Effect.suspend(() => {
    const memory = memoryOf(db)
    const { order } = memory
    return Effect.flatMap(fetchMany(db, keys, fresh), (stamps) => {
      const behind = keys.filter((key) => {
        const read = stamps.get(key)
        return read?._tag === "Right" && isBehind(memory, key, read.right)
      })
      if (behind.length === 0) return Effect.succeed(stamps)
      const later = fresh ? repair(db, behind, order) : readMany(db, behind, true)
      return Effect.map(later, (later) => new Map([...stamps, ...later]))
    })
  })

/**
 * Replaces the stamps that a server has lost: those that were known before they were read. Not by the remembered ones,
 * which would bring back what a later stamp has ended.
 */
const repair = Effect.fnUntraced(function* (db: GhostDBService, keys: ReadonlyArray<string>, order: number) {
  const memory = memoryOf(db)
  const lost = keys.filter((key) => memory.knew(key, order))
  // As early as can be: entries of release 0.1.0 go by the time.
  const entries = lost.map((key) => declare(memory, key, memory.next(key, 0)))
  const stamps = keys.map((key): Read => Either.right(memory.latest(key) ?? unnamedLack))
  if (entries.length > 0) yield* ManyKeys.of(db).put(entries)
  return ManyKeys.zip(keys, stamps)
})

/** The entry of a new stamp, which takes effect in this process even if it is not stored. */
const declare = (memory: Memory, key: string, value: Stamp) => {
  memory.remember(key, value)
  return { key, value, ttl: Ttl.forever }
}

/** Reads the remembered stamps whenever a node returns: it may have kept older ones. */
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
        return hasReturned ? readMany(db, memory.keys(), true) : Effect.void
      }),
      (healing) => PerClient.fork(state, healing),
      Effect.asVoid
    )
  })

/**
 * Makes stamps later than the stored ones, which it reads first because clocks may differ. Reading and writing share
 * one deadline: if reading has used it up, nothing is written. `keepStale` is given up for a stamp that others write
 * during all `attempts`, or that was lost: that one may have kept nothing.
 */
export const renew = (
  db: GhostDBService,
  keys: ReadonlyArray<string>,
  keepStale = false,
  attempts = 3
): Effect.Effect<void, NoMoreServers | KeyError> =>
  Effect.gen(function* () {
    const [door, memory, clock] = [PerClient.of(db), memoryOf(db), yield* Effect.clock]
    const startedAt = Fibers.now(clock)
    const fences = keepStale
      ? yield* ManyKeys.fences(
          db,
          keys.map((key) => ({ key })),
          false
        )
      : []
    const found = yield* fetchMany(db, keys, true)
    const now = yield* Clock.currentTimeMillis
    const entries = keys.map((key, at) => {
      const read = found.get(key)
      const kept = keepStale && read?._tag === "Right" && !isBehind(memory, key, read.right) ? read.right : undefined
      const stamp = memory.next(key, now, kept)
      if (kept === undefined) return { ...declare(memory, key, stamp), fence: undefined }
      const fence = fences[at]
      return { key, value: stamp, ttl: Ttl.forever, fence: fence && Fence.forWrite(fence) }
    })
    // Later callers must not get a value whose loading started before the stamp.
    Calls.of(door).retire()
    yield* heal(db)
    if (Fibers.now(clock) >= startedAt + door.shared.deadline)
      yield* fromEither(Either.all(door.failsOpen ? [] : [...found.values()]))
    yield* fromEither(Either.all(yield* Intent.run({ startedAt }, Calls.putFenced(db, entries))))
    const refused = entries.flatMap(({ fence, key }) => (fence?.isOutdated === true ? key : []))
    if (refused.length > 0) yield* renew(db, refused, keepStale && attempts > 1, attempts - 1)
  })

/** The latest stamp for a key whose value has been read; none if there never was one, or it was lost. */
export const settle = (
  db: GhostDBService,
  key: string,
  found: Option.Option<Json>
): Effect.Effect<Option.Option<Stamp>> =>
  Effect.suspend(() => {
    const memory = memoryOf(db)
    const stamp = see(memory, key, found)
    if (isLack(stamp.id)) return Effect.succeedNone
    if (!isBehind(memory, key, stamp)) return Effect.succeedSome(stamp)
    return Effect.map(readMany(db, [key], true), (stamps) => {
      const read = stamps.get(key)
      return read?._tag === "Right" && !isLack(read.right.id) ? Option.some(read.right) : Option.none()
    })
  })

/** The latest stamp for a key, or a new one if there is none. Of several that are made at the same time, one wins. */
export const readOrMake = (db: GhostDBService, key: string): Effect.Effect<Stamp, NoMoreServers | KeyError> =>
  Effect.gen(function* () {
    const read = Effect.flatMap(db.get(key), (found) => settle(db, key, found))
    const current = yield* read
    if (Option.isSome(current)) return current.value
    const memory = memoryOf(db)
    const { at, id } = memory.next(key, yield* Clock.currentTimeMillis)
    if ((yield* db.add(key, { at, id })) !== "STORED") {
      // Another process has just made one, or the reply was lost; otherwise the stored value is not a stamp.
      const other = yield* read
      if (Option.isSome(other)) return other.value
      yield* db.put(key, { at, id })
    }
    return see(memory, key, Option.some({ at, id }))
  })
