/**
 * Loads inside a transaction. Their rows may never be committed, so they are neither stored nor shared. They join no
 * other load, which may be waiting for the transaction's connection. Nothing of them runs in the background, where it
 * would keep that connection after the transaction has returned it to the pool. Other reads that cannot use the cache
 * load in the same way.
 */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import * as Batch from "../../backend/Batch.js"
import * as Outage from "../../backend/Outage.js"
import { fromEither } from "../../model/fromEither.js"
import type { KeyError } from "../../model/GhostDBError.js"
import { keyError } from "../../model/keyError.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Entries from "../entry/Entries.js"
import type { LookupError, Missing } from "../load/Source.js"
import * as Serve from "../lookup/Lookup.js"
import { LoadTimeout } from "../options/LoadTimeout.js"
import type { Reading } from "../store/Operations.js"
import type { Caller } from "./Read.js"

/** Finds the values of distinct keys. It leaves out those that have none. */
export type Find = <A, E, R>(
  caller: Caller<A, E, R>,
  keys: ReadonlyArray<string>
) => Effect.Effect<ReadonlyMap<string, A>, E | LookupError, R>

/** Runs the caller's effect or loader in its own fiber, and interrupts it at the store's `timeout`. */
export const load = <A, E, R>(
  caller: Caller<A, E, R>,
  missing: ReadonlyArray<Missing>
): Effect.Effect<ReadonlyMap<string, A>, E | LoadTimeout, R> => {
  const { hard } = caller.settings
  const [first] = missing
  if (first === undefined) return Effect.succeed(new Map())
  const loaded = caller.pending === undefined ? caller.source.load(missing) : handingTagsOn(caller, missing)
  const values = Effect.flatMap(loaded, (values) => {
    const delivered = Effect.forEach(values.values(), (value) =>
      Entries.delivered(caller.backend, caller.entries, value)
    )
    return Effect.map(delivered, (all) => Batch.zip(values.keys(), all))
  })
  if (!Number.isFinite(hard)) return values
  return Effect.flatMap(Fibers.timeoutOption(values, hard), (loaded) =>
    Option.isSome(loaded)
      ? Effect.succeed(loaded.value)
      : Effect.fail(new LoadTimeout({ key: first.key, waited: hard }))
  )
}

/** Passes the tags of the loaded values on to a load around the transaction, although the values get no entries. */
const handingTagsOn = <A, E, R>(
  { entries, pending, settings, source }: Caller<A, E, R>,
  missing: ReadonlyArray<Missing>
): Effect.Effect<ReadonlyMap<string, A>, E, R> =>
  Effect.map(source.load(missing), (values) => {
    for (const [key, value] of values)
      pending?.loaded(() => Entries.tagKeysOf(entries, settings, [value], source.idOf(key)))
    return values
  })

/** Reads keys from the cache, and says which need a load. A stale value is an answer, and is not refreshed. */
export const lookUp = <A, E, R>(
  caller: Caller<A, E, R>,
  keys: ReadonlyArray<string>
): Effect.Effect<
  { readonly values: ReadonlyMap<string, A>; readonly missing: ReadonlyArray<Missing> },
  E | LookupError,
  R
> =>
  Effect.gen(function* () {
    const { backend, entries, settings, source } = caller
    const values = new Map<string, A>()
    const missing: Array<Missing> = []
    for (const [key, found] of Batch.zip(keys, yield* Entries.findMany(backend, entries, keys, settings.fixedTags))) {
      if (Either.isLeft(found)) {
        if (!Outage.isOutage(found.left) || settings.onOutage === "fail") return yield* Effect.fail(found.left)
        caller.report("Outage", key)
        yield* Outage.record(backend.context, found.left)
        missing.push({ key })
        continue
      }
      const served: Serve.Served<A, E> =
        found.right._tag === "Miss" ? { _tag: "Miss" } : yield* Serve.serve(caller, found.right)
      if (served._tag === "Miss" || (served._tag === "Absence" && !source.isMany)) {
        caller.report("Miss", key)
        const { compared } = found.right
        missing.push({ key, compared, previous: served._tag === "Miss" ? served.previous : undefined })
      } else if (served._tag === "Failure" || served._tag === "Absence") {
        caller.report("NegativeHit", key)
        if (served._tag === "Failure") return yield* Effect.fail(served.error)
      } else {
        caller.report(served._tag, key)
        values.set(key, served.value)
        if (found.right._tag === "Found") caller.answeredBy = found.right
        caller.isStale = served._tag === "Stale"
      }
    }
    return { values, missing }
  })

/** The `getOrElse` and `getOrElseMany` of a store that finds its values this way. */
export const operations = (find: Find) => ({
  getOrElse: <A, E, R>(caller: Caller<A, E, R>, key: string) =>
    // The source of one key always has its value.
    Effect.map(find(caller, [key]), (values) => values.get(key) as A),
  getOrElseMany: <A, E, R, K>(caller: Caller<A, E, R>, keys: ReadonlyMap<K, string>) =>
    Effect.map(find(caller, [...new Set(keys.values())]), (values): ReadonlyMap<K, A> => {
      const present = [...keys].filter(([, key]) => values.has(key))
      return new Map(present.map(([id, key]) => [id, values.get(key) as A]))
    })
})

/** Answers without asking a server, but refuses a key that every server would refuse. */
export const answer = <A>(key: string, value: A): Either.Either<A, KeyError> => {
  const error = keyError(key)
  return error === undefined ? Either.right(value) : Either.left(error)
}

/** The reads of a store that acts as if it were empty. */
export const withoutCache = <A, R>(): Reading<A, R> => {
  const get = (_: unknown, key: string) => fromEither(answer(key, Option.none()))
  return {
    get,
    request: get,
    getMany: (_, keys) => Effect.succeed(keys.map((key) => answer(key, Option.none()))),
    ...operations((caller, keys) =>
      Effect.flatMap(fromEither(Either.all(keys.map((key) => answer(key, { key })))), (missing) =>
        load(caller, missing)
      )
    )
  }
}
