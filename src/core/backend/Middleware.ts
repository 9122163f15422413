/**
 * Middleware turns one back end (a store of entries, such as a client of nodes) into another, as a near cache does.
 * This file has the helpers that several kinds share, and `announcingWrites`, the middleware by which every client
 * tells its loads in flight that their keys are about to be written.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { perOwner } from "../model/perProcess.ts"
import * as Fibers from "../runtime/Fibers.ts"
import type { Backend, Commands, KeyResult, Results, WriteOptions } from "./Backend.ts"
import type { ClientContext, IsUnaffected, Target } from "./ClientContext.ts"
import * as LaterPuts from "./LaterPuts.ts"
import * as ReadGroups from "./ReadGroups.ts"

/** The members of a back end that a middleware replaces. It must list every command, even those it passes on. */
export type Middleware = Commands & Partial<Omit<Backend, keyof Commands>>

/** Use this instead of a spread, with which the compiler would not report a command that the middleware lacks. */
export const withMiddleware = (backend: Backend, middleware: Middleware): Backend => ({ ...backend, ...middleware })

/** Applies middleware that changes only the writes. `base` names the back end beneath, which has the same entries. */
export const withWrites = (backend: Backend, writes: Pick<Commands, "put" | "add" | "delete">): Backend => {
  const { count, fences, get, getMany, holds, release, base = backend } = backend
  return withMiddleware(backend, { ...writes, base, count, fences, get, getMany, holds, release })
}

/** Runs around a write of any kind. `write` sends it, with the options given. */
export type AroundWrite = <A extends string>(
  targets: ReadonlyArray<Target>,
  options: WriteOptions | undefined,
  write: (options: WriteOptions | undefined) => Results<A>,
  command: "put" | "add" | "delete"
) => Results<A>

export const aroundWrites = (backend: Backend, around: AroundWrite): Pick<Commands, "put" | "add" | "delete"> => ({
  put: (entries, options) => around(entries, options, (options) => backend.put(entries, options), "put"),
  add: (entries, options) => around(entries, options, (options) => backend.add(entries, options), "add"),
  delete: (keys, options) =>
    around(
      keys.map((key) => ({ key })),
      options,
      (options) => backend.delete(keys, options),
      "delete"
    )
})

/**
 * A hook that runs after a write, to invalidate the cached values that were computed from the written keys. It gives
 * the results that the write's caller gets.
 */
export type AfterWrite = <A extends string>(
  backend: Backend,
  keys: ReadonlyArray<string>,
  options: WriteOptions | undefined,
  results: ReadonlyArray<KeyResult<A>>
) => Results<A>

/** A client's hooks. The first store that writes sets `afterWrite`, so a program without stores does not bundle it. */
export const hooksOf: (context: ClientContext) => { afterWrite?: AfterWrite | undefined } = perOwner(
  "Middleware/hooks",
  () => ({})
)

/**
 * Sends a write, and tells two parties which keys it concerns:
 *
 * - Listeners hear of a `put` or `delete` that is no load, so that they can have other nodes drop their copies. They
 *   need the final keys, so a user's `wrapper` of a client, which may rename keys, leaves that to the client.
 * - `LaterPuts` remembers puts, so that an earlier removal spares their values if it is sent a second time.
 */
const sendRecorded = <A extends string>(
  { context, wrapper }: Backend,
  command: "put" | "add" | "delete",
  targets: ReadonlyArray<Target>,
  options: WriteOptions | undefined,
  send: (options: WriteOptions | undefined) => Results<A>
): Results<A> => {
  const fill = options?.fill
  if (command !== "add" && fill !== "load" && wrapper === undefined)
    for (const listener of context.writeListeners) listener.beforeReplace?.(targets, fill === "replace")
  return LaterPuts.recording(context, targets, fill !== undefined, send(options))
}

/**
 * Tells the write listeners of each write and flush, so that they cancel the loads in flight of those keys, except the
 * ones that `spares` accepts. Every client has this middleware, beneath all others.
 *
 * | option `fill` | the write                        | cancels loads | runs `afterWrite` |
 * | ------------- | -------------------------------- | ------------- | ----------------- |
 * | none          | is a user's own                  | yes           | yes               |
 * | `"replace"`   | ends the load of a `refresh`     | no            | yes               |
 * | `"load"`      | ends the load after a miss       | no            | no                |
 *
 * With `keepsVersions`, the caller itself deals with the values computed from the keys, so `afterWrite` does not run.
 */
export const announcingWrites = (backend: Backend, spares?: IsUnaffected): Backend =>
  withMiddleware(backend, {
    get: backend.get,
    getMany: backend.getMany,
    ...aroundWrites(backend, (targets, options, send, command) => {
      if (options?.fill === "load") return sendRecorded(backend, command, targets, options, send)
      const keys = targets.map(({ key }) => key)
      const afterWrite = options?.keepsVersions === true ? undefined : hooksOf(backend.context).afterWrite
      const write: typeof send = (options) => {
        const sent = sendRecorded(backend, command, targets, options, send)
        if (afterWrite === undefined) return sent
        return Effect.flatMap(sent, (results) => afterWrite(backend, keys, options, results))
      }
      if (options?.fill === "replace") return Effect.withFiber((fiber) => ReadGroups.writing(fiber, write(options)))
      return announce(backend.context, keys, options, write, spares)
    }),
    fences: backend.fences,
    holds: backend.holds,
    release: backend.release,
    count: backend.count,
    admin: {
      ...backend.admin,
      flush: Effect.withFiber((fiber) => {
        for (const listener of backend.context.writeListeners) listener.beforeFlush()
        return ReadGroups.writing(fiber, backend.admin.flush)
      })
    }
  })

/**
 * Runs a write after the listeners have heard of it. They make it wait while a load is storing an older value of one of
 * its keys, which could otherwise land after the write. That time counts towards the write's deadline.
 *
 * The caller's reads may share one check of a near cache against the servers. `ReadGroups.writing` makes its later
 * reads check again, since the write may have gone around the near cache.
 */
export const announce = <A, E, R>(
  { deadline, writeListeners }: ClientContext,
  keys: ReadonlyArray<string>,
  options: WriteOptions | undefined,
  write: (options: WriteOptions | undefined) => Effect.Effect<A, E, R>,
  spares?: IsUnaffected
): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    const waits = writeListeners.flatMap((listener) => listener.beforeWrite(keys, spares) ?? [])
    if (waits.length === 0) return ReadGroups.writing(fiber, write(options))
    const startedAt = options?.startedAt ?? Fibers.now(fiber.getRef(Clock.Clock))
    const waited = Effect.timeoutOption(Effect.all(waits, { discard: true }), deadline)
    return Effect.flatMap(waited, () => ReadGroups.writing(fiber, write({ ...options, startedAt })))
  })
