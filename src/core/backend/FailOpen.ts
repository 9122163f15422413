/** Middleware for failing open: an outage of the cache counts as a miss, or as a write that was dropped. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { Miss, type Written } from "../model/Answer.ts"
import type { NoMoreServers } from "../model/GhostDBError.ts"
import type { DeleteResult, FlushResult } from "../model/GhostDBService.ts"
import type { Metrics, SnitchMetrics, WatchdogMetrics } from "../model/Metrics.ts"
import type { Backend, KeyResult, Read, Results, WriteOptions } from "./Backend.ts"
import { originOf } from "./ErrorOrigins.ts"
import { aroundWrites, withMiddleware } from "./Middleware.ts"
import * as Outage from "./Outage.ts"

export const missed = (error: NoMoreServers): Read =>
  Object.assign(new Miss(), { origin: originOf(error), isOutage: true })

/** Replaces each result that is an outage with `answer(error)`, and counts and logs the outages. */
export const orElse = <A>(
  { context }: Backend,
  answer: (error: NoMoreServers) => A,
  results: ReadonlyArray<KeyResult<A>>
): Results<A> => {
  const outages = results.filter(Outage.isOutageResult)
  if (outages[0] === undefined) return Effect.succeed(results)
  const answers = results.map((result) =>
    Outage.isOutageResult(result) ? Result.succeed(answer(result.failure)) : result
  )
  return Effect.as(Outage.record(context, outages[0].failure, outages.length), answers)
}

/** The back end that never fails with `NoMoreServers`, unless a command is `strict`. It records each outage. */
export const failOpen = (backend: Backend): Backend => {
  const { admin, context } = backend
  const otherwise = <A, E>(answer: A, command: Effect.Effect<A, E | NoMoreServers>) =>
    Effect.catchIf(command, Outage.isOutage, (error) => Effect.as(Outage.record(context, error), answer))
  const eachOrElse = <A>(
    answer: (error: NoMoreServers) => A,
    options: WriteOptions | undefined,
    command: Results<A>
  ): Results<A> =>
    options?.strict === true
      ? command
      : Effect.flatMap(command, (results) => {
          if (results.some(Outage.isOutageResult)) options?.onDropped?.()
          return orElse(backend, answer, results)
        })
  return withMiddleware(backend, {
    failsOpen: true,
    get: (key, options) =>
      options?.strict === true
        ? backend.get(key, options)
        : Effect.catchIf(backend.get(key, options), Outage.isOutage, (error) =>
            Effect.as(Outage.record(context, error), missed(error))
          ),
    getMany: (keys, options) => eachOrElse<Read>(missed, options, backend.getMany(keys, options)),
    put: (entries, options) => eachOrElse<Written>(() => "NOT_STORED", options, backend.put(entries, options)),
    add: (entries, options) => eachOrElse<Written>(() => "NOT_STORED", options, backend.add(entries, options)),
    delete: (keys, options) => eachOrElse<DeleteResult>(() => "NOT_FOUND", options, backend.delete(keys, options)),
    fences: backend.fences,
    holds: backend.holds,
    release: backend.release,
    count: backend.count,
    admin: {
      ...admin,
      flush: otherwise<FlushResult, never>("ERR_FLUSH", admin.flush),
      nodeSize: (node) => otherwise<Option.Option<number>, never>(Option.none(), admin.nodeSize(node)),
      getSnitchMetrics: otherwise<Metrics<SnitchMetrics>, never>({ metrics: [] }, admin.getSnitchMetrics),
      getWatchdogMetrics: otherwise<Metrics<WatchdogMetrics>, never>({ metrics: [] }, admin.getWatchdogMetrics)
    }
  })
}

/** The back end whose commands on keys are all `strict`, for work that has to know whether a server has answered. */
export const strict = (backend: Backend): Backend =>
  withMiddleware(backend, {
    failsOpen: false,
    get: (key, options) => backend.get(key, { ...options, strict: true }),
    getMany: (keys, options) => backend.getMany(keys, { ...options, strict: true }),
    ...aroundWrites(backend, (_, options, write) => write({ ...options, strict: true })),
    fences: backend.fences,
    holds: backend.holds,
    release: backend.release,
    count: backend.count
  })
