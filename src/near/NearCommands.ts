/** The commands of a near cache: reads try its memory (`Tier`), and writes drop their keys from it. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Result from "effect/Result"
import type { Backend, Commands, KeyResult, WriteOptions } from "../core/backend/Backend.ts"
import { type AroundWrite, aroundWrites, withMiddleware } from "../core/backend/Middleware.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import * as NearReads from "./NearReads.ts"
import type { Tier } from "./Tier.ts"

/** Tells other processes of written keys. */
export type Publish = (keys: ReadonlyArray<string>) => Effect.Effect<void>

export type NearCommands = Commands & NearReads.Reads

/** The commands of a near cache that stands directly on a client. */
export const make = (client: Backend, tier: Tier, publish: Publish): NearCommands =>
  of(withConfirmationBesidePut(client, tier), NearReads.make(client, tier), dropping(tier, publish))

export const of = (
  backend: Backend,
  { get, getMany, memory, peek }: NearReads.Reads,
  around: AroundWrite
): NearCommands => ({
  get,
  getMany,
  memory,
  peek,
  ...aroundWrites(backend, around),
  fences: backend.fences,
  holds: backend.holds,
  release: backend.release,
  count: backend.count
})

const storesLoad = (options: WriteOptions | undefined): boolean => options?.fill === "load"

/**
 * Saves a round trip after a load. A consistent near cache answers only after a **confirmation**, by which the servers
 * show that they have told it of all earlier writes. The reads inside `NearCache.together` share one, but need a new
 * one after a load, which may have waited for anything. So that is asked for beside the `put` of the loaded value, when
 * the load and the encoding have ended. A load inside another gets none, since the outer one goes on.
 */
const withConfirmationBesidePut = (backend: Backend, { confirmations }: Tier): Backend => {
  if (confirmations === undefined) return backend
  const put: Backend["put"] = (entries, options) => {
    const write = backend.put(entries, options)
    if (!storesLoad(options) || entries.length === 0) return write
    return Effect.withFiber((caller) =>
      NearReads.isInLoad(caller) ? write : confirmations.beside(caller, options?.readTimeout, write)
    )
  }
  const { add, count, fences, get, getMany, holds, release } = backend
  return withMiddleware(backend, { put, add, delete: backend.delete, count, fences, get, getMany, holds, release })
}

/** Runs a write, and drops its keys afterwards, because a read in flight may have been answered before it. */
export const dropping =
  (tier: Tier, publish: Publish): AroundWrite =>
  (targets, options, write) =>
    Effect.suspend(() => {
      // In an outage, a client that fails open invents results. It does not say which, so all count as unanswered.
      let isMadeUp = false
      const onDropped = () => {
        isMadeUp = true
        options?.onDropped?.()
      }
      return Effect.onExit(write({ ...options, onDropped }), (exit) =>
        dropWritten(tier, publish, targets, options, isMadeUp ? Exit.succeed([]) : exit)
      )
    })

export const dropWritten = (
  tier: Tier,
  publish: Publish,
  targets: Parameters<AroundWrite>[0],
  options: WriteOptions | undefined,
  exit: Exit.Exit<ReadonlyArray<KeyResult<string>>>
): Effect.Effect<void> => {
  const keys: Array<string> = []
  for (const [at, { key, ttl }] of targets.entries()) {
    // The client refuses invalid keys of untyped code.
    if (typeof key !== "string") continue
    const result = Exit.isSuccess(exit) ? exit.value[at] : undefined
    tier.written(key, result && Result.getOrUndefined(result), ttl)
    // The entry that a load has created for a new tag invalidates nothing, so other processes are not told of it.
    if (!storesLoad(options) || !ReservedKeys.isTagVersion(key)) keys.push(key)
  }
  return publish(keys)
}
