/** The commands of a near cache, on a client or on a user's wrapper. */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import type { Backend, EveryCommand, Options, Read, ReadOptions } from "../backend/Backend.js"
import { aroundWrites, withMiddleware } from "../backend/Middleware.js"
import * as ReservedKeys from "../backend/ReservedKeys.js"
import type { Ttl } from "../model/Ttl.js"
import * as NearReads from "./NearReads.js"

export interface Tier extends NearReads.Tier {
  /** A write has ended. Without a result, a node may still carry it out. */
  readonly written: (key: string, result: string | undefined, ttl: Ttl | undefined) => void
  /** Tells other processes of written keys. */
  readonly publish: (keys: ReadonlyArray<string>) => Effect.Effect<void>
  readonly dropAll: () => void
}

type Commands = EveryCommand & NearReads.Reads

export const make = (backend: Backend, tier: Tier): Commands =>
  backend.wrapper === undefined ? onClient(backend, tier) : onWrapper(backend, tier)

const onClient = (backend: Backend, tier: Tier): Commands => ({
  ...NearReads.make(backend, tier),
  // The keys are dropped after the write, because a read in flight may have been answered before it.
  ...aroundWrites(backend, (targets, options, write) =>
    Effect.onExit(write(options), (exit) => {
      const keys: Array<string> = []
      for (const [at, { key, ttl }] of targets.entries()) {
        // The client refuses invalid keys of untyped code.
        if (typeof key !== "string") continue
        const result = Exit.isSuccess(exit) ? exit.value[at] : undefined
        tier.written(key, result && Either.getOrUndefined(result), ttl)
        // A version that a load has made invalidates nothing.
        if (options?.fill !== "load" || !ReservedKeys.isTagVersion(key)) keys.push(key)
      }
      return tier.publish(keys)
    })
  ),
  fences: backend.fences,
  holds: backend.holds,
  release: backend.release,
  count: backend.count
})

/**
 * Channels name the keys that servers see, and a wrapper may rename a key differently for each caller. So once the
 * wrapper is seen to rename one, the near cache changes places with it, for good:
 *
 *     at first:     store -> near cache -> wrapper -> client
 *     afterwards:   store -> wrapper -> near cache -> client
 *
 * The wrapper still calls the client that it was made with. Each command carries the option `beneathWrapper`, by which
 * that client lets the near cache answer in its place.
 */
const onWrapper = (backend: Backend, tier: Tier): Commands => {
  let isBeneath = false
  const moveBeneath = () => {
    if (!isBeneath) tier.dropAll()
    isBeneath = true
  }
  /** Entries are held by key alone. So if the wrapper calls several clients, only the first one gets the near cache. */
  let first: { readonly client: Backend; readonly near: Backend } | undefined
  const beneathWrapper: Options["beneathWrapper"] = (client, isRenamed) => {
    if (isRenamed) moveBeneath()
    if (!isBeneath) return client
    first ??= { client, near: withMiddleware(client, make(client, tier)) }
    return first.client === client ? first.near : client
  }
  const withOption = <O extends ReadOptions>(options: O | undefined) => ({ ...options, beneathWrapper })
  const wrapper = withMiddleware(backend, {
    get: (key, options) => backend.get(key, withOption(options)),
    getMany: (keys, options) => backend.getMany(keys, withOption(options)),
    ...aroundWrites(backend, (_, options, write) => write({ ...options, beneathWrapper })),
    fences: backend.fences,
    holds: backend.holds,
    release: backend.release,
    count: backend.count
  })
  const above = onClient(wrapper, {
    ...tier,
    hold: (key, read, options, sentAt) => {
      if (isRenamed(key, read)) moveBeneath()
      if (!isBeneath) tier.hold(key, read, options, sentAt)
    },
    written: (key, result, ttl) => (isBeneath ? undefined : tier.written(key, result, ttl)),
    publish: (keys) => (isBeneath ? Effect.void : tier.publish(keys))
  })
  /** A read during the move may have shared the request of a caller whose keys get other names, so it is repeated. */
  const read = <A, E>(command: (via: NearReads.Reads) => Effect.Effect<A, E>): Effect.Effect<A, E> =>
    Effect.suspend(() =>
      isBeneath
        ? command(wrapper)
        : Effect.flatMap(command(above), (answer) => (isBeneath ? command(wrapper) : Effect.succeed(answer)))
    )
  return {
    ...above,
    peek: (key, caller) => (isBeneath ? undefined : above.peek?.(key, caller)),
    get: (key, options) => read((via) => via.get(key, options)),
    getMany: (keys, options) => read((via) => via.getMany(keys, options))
  }
}

const isRenamed = (key: string, { origin }: Read): boolean => origin?.places.some((place) => place.key !== key) === true
