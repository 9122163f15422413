/** What the user does to entries: write, replace, end and remove them. No load in flight undoes any of it. */

import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Intent from "../../backend/Intent.js"
import * as ManyKeys from "../../backend/ManyKeys.js"
import * as PerClient from "../../backend/PerClient.js"
import * as ReservedKeys from "../../backend/ReservedKeys.js"
import * as Fence from "../../model/Fence.js"
import { fromEither } from "../../model/fromEither.js"
import { KeyError, type NoMoreServers } from "../../model/GhostDBError.js"
import type { DeleteResult, GhostDBService, StoreResult } from "../../model/GhostDBService.js"
import type { Json } from "../../model/Json.js"
import * as misuse from "../../model/misuse.js"
import { illegal } from "../../model/shown.js"
import * as Fibers from "../../runtime/Fibers.js"
import { type Entries, type Errors, examine, type Keyed, type Prepared, prepare } from "../entry/Entries.js"
import type * as EntryFormat from "../entry/EntryFormat.js"
import * as Freshness from "../entry/Freshness.js"
import * as Versions from "../entry/Versions.js"
import * as Calls from "../flight/SingleFlight.js"
import * as StoreStats from "../stats/StoreStats.js"
import * as Marks from "../tags/SeenVersions.js"
import * as Stamps from "../tags/TagVersions.js"

/** Of values that were not loaded. */
const given = { start: undefined, took: 0 }

const write = <A, R>(
  db: GhostDBService,
  commands: ManyKeys.ManyKeys,
  command: "put" | "add",
  entries: Entries<A, R>,
  values: ReadonlyArray<Keyed<A>>,
  freshness: Freshness.Freshness<A>
): Effect.Effect<Array<Either.Either<StoreResult, Errors>>, never, R> =>
  Effect.flatMap(prepare(db, entries, values, freshness, given), (prepared) => {
    const results: Array<Either.Either<StoreResult, Errors>> = []
    const writes: Array<Prepared["entry"]> = []
    const places: Array<number> = []
    for (const [at, exit] of prepared.entries()) {
      if (Exit.isFailure(exit)) {
        const error = Cause.failureOrCause(exit.cause)
        if (Either.isRight(error)) return Effect.failCause(error.right)
        results.push(Either.left(error.left))
      } else {
        results.push(Either.right("NOT_STORED"))
        if (exit.value === undefined) continue
        writes.push(exit.value.entry)
        places.push(at)
      }
    }
    const { version } = entries.format
    const written = reporting(
      db,
      writes.map(({ key }) => key),
      version === undefined
        ? commands[command](writes)
        : Effect.flatMap(keepingOthers(db, version, writes, freshness.staleFor), commands[command])
    )
    return Effect.map(written, (answers) => {
      for (const [i, answer] of answers.entries()) results[places[i] ?? 0] = answer
      return results
    })
  })

/** What a resolver has loaded is written like the user's values, but it replaces no other version. */
const keepingOthers = (
  db: GhostDBService,
  version: string,
  writes: ReadonlyArray<Prepared["entry"]>,
  staleFor: number
) =>
  Effect.flatMap(Intent.current, ({ storing }) => {
    if (storing?.isOver !== false || !writes.every(({ key }) => storing.fences.has(key))) return Effect.succeed(writes)
    const own = writes.map((entry) => ({ key: entry.key, entry }))
    return Effect.map(Versions.besideOthers(db, version, own, staleFor, false), (all) => all.map(({ entry }) => entry))
  })

/** Stores values. The results are in the order of the values. */
export const put = <A, R>(
  db: GhostDBService,
  commands: ManyKeys.ManyKeys,
  entries: Entries<A, R>,
  values: ReadonlyArray<Keyed<A>>,
  freshness: Freshness.Freshness<A>
): Effect.Effect<ReadonlyArray<Either.Either<StoreResult, Errors>>, never, R> =>
  write(db, commands, "put", entries, values, freshness)

/** {@link put} of one value, which has no results to sort. */
export const putOne = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  one: Keyed<A>,
  freshness: Freshness.Freshness<A>
): Effect.Effect<StoreResult, Errors, R> =>
  Effect.flatMap(prepare(db, entries, [one], freshness, given), ([exit]): Effect.Effect<StoreResult, Errors> => {
    if (exit !== undefined && Exit.isFailure(exit)) return Effect.failCause(exit.cause)
    if (exit?.value === undefined) return Effect.succeed("NOT_STORED")
    const { key, ttl, value } = exit.value.entry
    return reporting(db, [key], db.put<Json>(key, value, ttl))
  })

/**
 * {@link put} for keys without an entry. One that has expired or was invalidated, and a cached failure, is replaced.
 */
export const add = <A, R>(
  db: GhostDBService,
  commands: ManyKeys.ManyKeys,
  entries: Entries<A, R>,
  values: ReadonlyArray<Keyed<A>>,
  freshness: Freshness.Freshness<A>
): Effect.Effect<ReadonlyArray<Either.Either<StoreResult, Errors>>, never, R> =>
  Effect.gen(function* () {
    const results = yield* write(db, commands, "add", entries, values, freshness)
    if (!entries.format.isExact) return results
    const refused = values.flatMap((one, at) => {
      const result = results[at]
      return result?._tag === "Right" && result.right === "NOT_STORED" ? [{ ...one, at }] : []
    })
    if (refused.length === 0) return results
    const found = yield* examine(db, entries, yield* commands.get(refused.map(({ key }) => key)))
    const now = yield* Clock.currentTimeMillis
    const over = refused.filter(({ at }, i) => {
      const one = found[i]
      if (one?._tag === "Left") results[at] = Either.left(one.left)
      return one?._tag === "Right" && Option.exists(one.right, (found) => isOver(found, now))
    })
    const removed = yield* remove(
      db,
      commands,
      over.map(({ key }) => key)
    )
    const free = over.filter(({ at }, i) => {
      const one = removed[i]
      if (one?._tag === "Left") results[at] = Either.left(one.left)
      return one?._tag === "Right"
    })
    const added = yield* write(db, commands, "add", entries, free, freshness)
    for (const [i, { at }] of free.entries()) results[at] = added[i] ?? Either.right("NOT_STORED")
    return results
  })

/** Whether an entry counts as absent although the server still has it. */
const isOver = (found: EntryFormat.Found, now: number): boolean =>
  !["Fresh", "Broken"].includes(Freshness.judge(found, now, { refreshAhead: 0, staleFor: 0 }, 1)._tag)

/** Removes keys. The results are in their order. */
export const remove = (
  db: GhostDBService,
  commands: ManyKeys.ManyKeys,
  keys: ReadonlyArray<string>
): Effect.Effect<ReadonlyArray<ManyKeys.KeyResult<DeleteResult>>> => reporting(db, keys, commands.delete(keys))

export const removeOne = (db: GhostDBService, key: string): Effect.Effect<DeleteResult, NoMoreServers | KeyError> =>
  reporting(db, [key], db.delete(key))

/** Ends all entries with one of the tags, with one stamp for each tag. A string is one tag. */
export const expireTags = (
  db: GhostDBService,
  tags: Iterable<string>,
  keepStale: boolean
): Effect.Effect<void, NoMoreServers | KeyError> => {
  const distinct = new Set(typeof tags === "string" ? [tags] : ManyKeys.iterable("tags", tags))
  return Stamps.renew(db, Array.from(distinct, ReservedKeys.tag), keepStale)
}

/**
 * Writes the entry that `make` gives, unless the key is written while that runs: the entry may be the older one then.
 * Loads that began before it are not stored.
 */
const replace = <M extends { readonly entry: ManyKeys.Entry | undefined }, E, R>(
  db: GhostDBService,
  key: string,
  isExact: boolean,
  make: Effect.Effect<M, E, R>
): Effect.Effect<M & { readonly isStored: boolean }, E | NoMoreServers | KeyError, R> => {
  const door = PerClient.of(db)
  const calls = Calls.of(door)
  const write = Effect.fnUntraced(function* (call: Calls.Call) {
    const [fence] = yield* ManyKeys.fences(db, [{ key }], isExact)
    const made = yield* make
    const writes = made.entry === undefined ? [] : [{ call, fence: fence && Fence.forWrite(fence), entry: made.entry }]
    const answer = (yield* calls.put(db, writes)).get(key)
    return { ...made, isStored: answer !== undefined && (yield* fromEither(answer)) === "STORED" }
  })
  const watched = Effect.acquireUseRelease(
    Effect.sync(() => calls.watch(key)),
    write,
    (call) => Effect.sync(() => calls.end(call))
  )
  return Effect.suspend(() => PerClient.writing(door.shared, [key], () => watched))
}

/** Runs the effect and stores its value in place of the old one, which is removed if that cannot be done. */
export const refresh = <A, E, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  key: string,
  id: unknown,
  effect: Effect.Effect<A, E, R>,
  freshness: Freshness.Freshness<A>
): Effect.Effect<A, E | NoMoreServers | KeyError, R> => {
  if (typeof key !== "string") return Effect.fail(new KeyError({ key, reason: "NotAString" }))
  const load = Effect.gen(function* () {
    const clock = yield* Effect.clock
    const start = yield* Marks.begin(db, entries.stampKeys(freshness.fixedTags))
    const startedAt = Fibers.now(clock)
    const value = yield* misuse.effect("refresh takes an effect", effect)
    const took = Fibers.now(clock) - startedAt
    StoreStats.of(PerClient.of(db), entries.name).loaded(1, took)
    const [prepared] = yield* prepare(db, entries, [{ key, id, value }], freshness, { start, took })
    return { value, entry: prepared && (yield* Effect.orDie(prepared))?.entry }
  })
  return Effect.flatMap(replace(db, key, entries.format.isExact, load), ({ isStored, value }) =>
    isStored ? Effect.succeed(value) : Effect.as(removeOne(db, key), value)
  )
}

/** How often an entry is read and rewritten while others write its key, before it is removed instead. */
const attempts = 3

/** Ends the TTL of a value at once, so that it is served as a stale one. Any other entry is removed. */
export const makeStale = <A, R>(
  db: GhostDBService,
  { format, freshness }: Entries<A, R>,
  key: string
): Effect.Effect<void, NoMoreServers | KeyError> =>
  Effect.gen(function* () {
    if (!format.isExact) throw illegal('keepStale: only a store with expiry: "exact" has this')
    const expired = Effect.zipWith(Intent.run({ fresh: true }, db.get(key)), Clock.currentTimeMillis, (json, now) => {
      const old = Option.isSome(json) ? Either.getOrUndefined(format.read(json.value)) : undefined
      if (old?._tag !== "Value") return { entry: undefined }
      // It was read as JSON. Even an expired one must change: on Redis that is how a load learns of a write.
      const value = format.write({ ...old, json: old.json as Json, expiresAt: Math.min(old.expiresAt, now) - 1 })
      return { entry: { key, value, ttl: format.ttl(Math.max(old.expiresAt - now, 1), freshness.staleFor) } }
    })
    for (let attempt = 0; attempt < attempts && typeof key === "string"; attempt++) {
      const { entry, isStored } = yield* replace(db, key, true, expired)
      if (isStored) return
      if (entry === undefined) break
    }
    yield* removeOne(db, key)
  })

/** Reports writes of the user's, unless the client itself reports its writes. */
const reporting = <A, E, R>(
  db: GhostDBService,
  keys: ReadonlyArray<string>,
  write: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => {
  const { shared } = PerClient.of(db)
  return shared.scope === undefined ? Effect.suspend(() => PerClient.writing(shared, keys, () => write)) : write
}
