/**
 * A tenant's write also ends the entry that was loaded under its key outside any namespace. A session is such an entry
 * if it is read before its tenant is known, and it must not survive the logout. A written entry there is somebody's own
 * data, and stays.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, CommandError, KeyResult } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as FailOpen from "../../core/backend/FailOpen.ts"
import { withMiddleware } from "../../core/backend/Middleware.ts"
import * as Outage from "../../core/backend/Outage.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { Json } from "../../core/model/Json.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import { holdsWritten, nothing } from "../entry/EntryFormat.ts"
import * as Fill from "../flight/Fill.ts"

/** Ends the loaded entries of keys, and their running loads. */
type End = (backend: Backend, keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<KeyResult<unknown>>>

/** Servers have no conditional removal, but they have conditional writes. So an entry ends by becoming this one. */
const placeholder = (key: string) => ({ key, value: nothing, ttl: 1 })

/** How often an entry is replaced while loads store others. After the last attempt it is removed instead. */
const attempts = 3

const replaceLoaded = Effect.fnUntraced(function* (
  backend: Backend,
  key: string
): Effect.fn.Return<void, CommandError> {
  const read = Effect.map(backend.get(key, { fresh: true }), (read) => (read._tag === "Hit" ? read.value : nothing))
  // Taking a fence counts as a write, which would undo a `refresh` of a written entry.
  if (holdsWritten(yield* read)) return
  const isLoaded = (json: Json) => !holdsWritten(json) && !JsonValue.isSame(json, nothing)
  const replace = Effect.fnUntraced(function* (fill: Fill.Fill) {
    if (holdsWritten(yield* read)) return "STORED"
    return yield* Effect.fromResult((yield* fill.store([placeholder(key)])).get(key) ?? Result.succeed("REFUSED"))
  })
  for (let attempt = 0; attempt < attempts; attempt++) {
    // The write that has made the server refuse this one has ended the earlier loads too, unless it was one of them.
    if ((yield* Fill.replace(backend, key, { isExact: true }, replace)) === "STORED" || !isLoaded(yield* read)) return
  }
  yield* Batch.only(backend.delete([key]))
})

/** Most keys have no entry outside, and then one `add` voids the fences of their loads. */
const endMarked: End = (backend, keys) =>
  Effect.flatMap(backend.add(keys.map(placeholder)), (added) =>
    Effect.forEach(
      Batch.zip(keys, added),
      ([key, result]): Effect.Effect<KeyResult<unknown>> =>
        Result.isSuccess(result) && result.success !== "STORED"
          ? Effect.result(replaceLoaded(backend, key))
          : Effect.succeed(result),
      { concurrency: "unbounded" }
    )
  )

const crossing = (backend: Backend, end: End): Backend => {
  const strict = FailOpen.strict(backend)
  /** Runs a write beside the end of its keys' outside entries, and gives the outages of that, by the write's keys. */
  const beside = <A>(keys: ReadonlyArray<string>, write: Effect.Effect<A>) => {
    const own = [...new Set(keys)].filter((key) => typeof key === "string" && ReservedKeys.outOfNamespace(key).name)
    const outsideOf = (key: string) => ReservedKeys.outOfNamespace(key).text
    // A retry may have the same key of several tenants.
    const outside = [...new Set(own.map(outsideOf))]
    const ended = own.length === 0 ? Effect.succeed([]) : end(strict, outside)
    const outages = Effect.map(ended, (results) => {
      const answers = new Map(Batch.zip(outside, results))
      return new Map(
        own.flatMap((key) => {
          const one = answers.get(outsideOf(key))
          return one !== undefined && Outage.isOutageResult(one) ? [[key, one.failure] as const] : []
        })
      )
    })
    return Effect.zip(write, outages, { concurrent: own.length > 0 })
  }
  // A write that reported a failure would be retried as a removal, although its value is stored.
  const storing =
    (command: "put" | "add"): Backend["put"] =>
    (entries, options) =>
      Effect.flatMap(
        beside(
          entries.map(({ key }) => key),
          backend[command](entries, options)
        ),
        ([results, outages]) => {
          // A strict write is how a repeated removal ends an entry, and its failure is retried.
          if (options?.strict === true) {
            return Effect.succeed(
              results.map((result, at) => {
                const outage = outages.get(entries[at]?.key ?? "")
                return outage === undefined ? result : Result.fail(outage)
              })
            )
          }
          const [first] = outages.values()
          return Effect.as(
            first === undefined ? Effect.void : Outage.record(backend.context, first, outages.size),
            results
          )
        }
      )
  const { count, fences, get, getMany, holds, release, base = backend } = backend
  return withMiddleware(backend, {
    add: (entries, options) => (options?.strict === true ? storing("add") : backend.add)(entries, options),
    base,
    count,
    fences,
    get,
    getMany,
    holds,
    release,
    put: storing("put"),
    delete: (keys, options) =>
      Effect.flatMap(beside(keys, backend.delete(keys, options)), ([own, outages]) => {
        if (outages.size === 0) return Effect.succeed(own)
        const results = own.map((result, at) => {
          const outage = outages.get(keys[at] ?? "")
          return outage === undefined ? result : Result.fail(outage)
        })
        if (!backend.failsOpen || options?.strict === true) return Effect.succeed(results)
        options?.onDropped?.()
        return FailOpen.orElse(backend, () => "NOT_FOUND" as const, results)
      })
  })
}

/** Removals are grouped by their back end, so each back end has one such middleware. */
const middleware = (end: End) => {
  const made = new WeakMap<Backend, Backend>()
  return (backend: Backend): Backend => made.getOrInsertComputed(backend, () => crossing(backend, end))
}

/** The back end for a tenant's writes to a store whose entries say whether they were loaded. */
export const endingLoaded = middleware(endMarked)

/** The back end for a tenant's writes to a store that only loads. */
export const endingAll = middleware((backend, keys) => backend.delete(keys))
