/**
 * The commands of a near cache: reads try memory, and writes drop their keys from it. It stands on a client, or on a
 * **wrapper**, which is a user's own service around a client. `Tier` is the memory that they work on.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Result from "effect/Result"
import type { Backend, Commands, KeyResult, Read, WriteOptions } from "../core/backend/Backend.ts"
import { type AroundWrite, aroundWrites, withMiddleware } from "../core/backend/Middleware.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import * as WarningLog from "../core/backend/WarningLog.ts"
import type { Ttl } from "../core/model/Ttl.ts"
import * as NearReads from "./NearReads.ts"
import type { Tier as ForReads } from "./Tier.ts"

export interface Tier extends ForReads {
  /** Drops a key after a write has ended. `result` is the node's answer; without one, a node may still carry it out. */
  readonly written: (key: string, result: string | undefined, ttl: Ttl | undefined) => void
  /** Tells other processes of written keys. */
  readonly publish: (keys: ReadonlyArray<string>) => Effect.Effect<void>
}

type NearCommands = Commands & NearReads.Reads

export const make = (backend: Backend, tier: Tier): NearCommands =>
  backend.wrapper === undefined
    ? commands(withConfirmationBesidePut(backend, tier), NearReads.make(backend, tier), dropping(tier))
    : onWrapper(backend, tier)

const commands = (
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

/**
 * In `NearCache.together`, a read after a load must check again that the servers have reported all earlier writes. This
 * sends that check beside the `put` of the loaded value. The load and the encoding have ended by then, so it covers
 * whatever the user's code has waited for. An inner load gets none, since the outer one goes on.
 */
const withConfirmationBesidePut = (backend: Backend, { confirmations }: Tier): Backend => {
  if (confirmations === undefined) return backend
  const put: Backend["put"] = (entries, options) => {
    const write = backend.put(entries, options)
    if (options?.fill !== "load" || entries.length === 0) return write
    return Effect.withFiber((caller) =>
      NearReads.isInLoad(caller) ? write : confirmations.beside(caller, options.readTimeout, write)
    )
  }
  const { add, count, fences, get, getMany, holds, release } = backend
  return withMiddleware(backend, { put, add, delete: backend.delete, count, fences, get, getMany, holds, release })
}

/** Runs a write, and drops its keys afterwards, because a read in flight may have been answered before it. */
const dropping =
  (tier: Tier): AroundWrite =>
  (targets, options, write) =>
    Effect.suspend(() => {
      // In an outage, a client that fails open invents results. It does not say which, so all count as unanswered.
      let isMadeUp = false
      const onDropped = () => {
        isMadeUp = true
        options?.onDropped?.()
      }
      return Effect.onExit(write({ ...options, onDropped }), (exit) =>
        drop(tier, targets, options, isMadeUp ? Exit.succeed([]) : exit)
      )
    })

const drop = (
  tier: Tier,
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
    if (options?.fill !== "load" || !ReservedKeys.isTagVersion(key)) keys.push(key)
  }
  return tier.publish(keys)
}

/**
 * Only a wrapper knows which entry a key stands for, and it may decide that for each caller. So a near cache above a
 * wrapper calls the wrapper for every read, and answers in the place of the wrapper's client, under the keys that the
 * servers see:
 *
 *     as the layers are built:   store -> near cache -> wrapper -> client
 *     as a command runs:         store -> wrapper -> near cache -> client
 *
 * Each command carries the option `beneathWrapper`, by which the client that the wrapper calls lets the near cache in.
 */
const onWrapper = (backend: Backend, tier: Tier): NearCommands => {
  /**
   * The context of the only client whose entries are held, since entries are held by key alone. If the wrapper was made
   * as `{ ...client, get }`, it is that client, and otherwise the first client that the wrapper calls.
   */
  let heldClient = backend.wrapper?.spreads?.context
  const nearBackends = new WeakMap<Backend, Backend>()
  const nearOf = (client: Backend): Backend => {
    // A further wrapper passes the option on to its own client.
    if (client.wrapper !== undefined) return client
    heldClient ??= client.context
    const reads = () => (client.context === heldClient ? NearReads.make(client, tier) : client)
    const near =
      nearBackends.get(client) ?? withMiddleware(client, { ...commands(client, reads(), dropping(tier)), isNear: true })
    nearBackends.set(client, near)
    return near
  }
  /**
   * Adds the option `beneathWrapper`, and chains it to one that a near cache above this one may have set. `onReach`
   * runs when the command arrives at a real client, rather than at a further wrapper.
   */
  const beneath = <O extends WriteOptions>(options: O | undefined, onReach: () => void) => ({
    ...options,
    beneathWrapper: (client: Backend) => {
      if (client.wrapper === undefined) onReach()
      return options?.beneathWrapper?.(nearOf(client)) ?? nearOf(client)
    }
  })

  let hasReachedClient = false
  const hasRead = () => {
    hasReachedClient = true
  }
  const warnOf = (read: Read | undefined) =>
    hasReachedClient || read?._tag !== "Hit" ? Effect.void : WarningLog.warnOnce(backend.context, holdsNothing)
  const reads: NearReads.Reads = {
    get: (key, options) => Effect.tap(backend.get(key, beneath(options, hasRead)), warnOf),
    getMany: (keys, options) =>
      Effect.tap(backend.getMany(keys, beneath(options, hasRead)), ([first]) =>
        warnOf(first && Result.getOrUndefined(first))
      )
  }
  return commands(backend, reads, (targets, options, write) =>
    Effect.suspend(() => {
      let hasPassedNearCache = false
      const sent = write(
        beneath(options, () => {
          hasPassedNearCache = true
        })
      )
      // If the write did not pass through the near cache beneath the wrapper, its keys are dropped here. That happens
      // when a wrapper writes in another fiber, which the option `beneathWrapper` does not reach.
      return Effect.onExit(sent, (exit) => (hasPassedNearCache ? Effect.void : drop(tier, targets, options, exit)))
    })
  )
}

const holdsNothing =
  "GhostDB: a near cache holds nothing, because the service of your own beneath it reads without reaching a client " +
  "of this package in the same fiber, and may answer each caller differently. Put that service above the near cache."
