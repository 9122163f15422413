/**
 * Loads in a batched traversal, such as `Effect.forEach` with `batching`. Effect parks an element that makes a request,
 * and runs the resolver in the traversal's own fiber once all elements are parked or done. Two things follow from that:
 * the resolver knows nothing of the loads that asked it, and an element that waits for a parked load waits forever.
 */
import * as Arr from "effect/Array"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Request from "effect/Request"
import * as RequestBlock from "effect/RequestBlock"
import * as RequestResolver from "effect/RequestResolver"
import * as Fibers from "../../runtime/Fibers.js"
import * as Frames from "./Frames.js"

/** The loads that have made a request, and their flights. */
export interface Owner {
  readonly loads: Frames.Frame["loads"]
  readonly flights: ReadonlyArray<Frames.Framed>
}

/** Effect gives each request that is made an object of its own, so equal requests have separate entries here. */
const owners = /* @__PURE__ */ new WeakMap<object, Owner>()

/** These requests have been given to their resolvers. */
const sent = /* @__PURE__ */ new WeakSet<Request.Entry<unknown>>()

/** The loads that have made a request, if that was in a traversal. */
export const loadsOf = (request: object): Owner["loads"] | undefined => owners.get(request)?.loads

/** Runs the requests of a load's effect as part of that load. */
export const asPartOf = <A, E, R>(owner: Owner, effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiberRuntime((fiber) =>
    isInTraversal(fiber) ? intercept(effect, (requests) => Effect.blocked(adopt(requests, owner), Effect.void)) : effect
  )

/**
 * Runs work that others may wait for. In a traversal it gets a fiber of its own, which is never parked. Its requests go
 * out with those of the traversal, or by themselves once `hurry` has been called.
 */
export const apart = <A, E, R>(work: (hurry?: () => void) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiberRuntime((fiber) => (isInTraversal(fiber) ? forked(work) : work()))

const forked = <A, E, R>(work: (hurry: () => void) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> => {
  const [hurried, news] = [Effect.unsafeMakeLatch(), Effect.unsafeMakeLatch()]
  const offered: Array<RequestBlock.RequestBlock> = []
  const offer = (own: RequestBlock.RequestBlock) => {
    const requests = adopt(own, { loads: [], flights: [] })
    offered.push(requests)
    news.unsafeOpen()
    const alone = Effect.zipRight(Fibers.stay(hurried.await), Effect.blocked(requests, Effect.void))
    return Effect.fork(Effect.interruptible(alone))
  }
  const relay = (fiber: Fiber.RuntimeFiber<A, E>): Effect.Effect<A, E> =>
    Effect.suspend(() => {
      news.unsafeClose()
      if (fiber.unsafePoll() !== null) return Fiber.join(fiber)
      const requests = offered.shift()
      return Effect.zipRight(
        requests === undefined ? Fibers.stay(news.await) : Effect.blocked(requests, Effect.void),
        relay(fiber)
      )
    })
  const own = intercept(
    work(() => hurried.unsafeOpen()),
    offer
  )
  return Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(Effect.forkDaemon(restore(own)), (fiber) => {
      fiber.addObserver(() => news.unsafeOpen())
      // Work that cannot be interrupted still needs its results, and the traversal no longer asks for them.
      const end = Effect.all([Fiber.interruptFork(fiber), hurried.open, Fibers.stay(Fiber.await(fiber))])
      return Effect.onInterrupt(restore(relay(fiber)), () => end)
    })
  )
}

/** Effect has no public way to ask this. Its fibers list the `Effect.step`s that they are in, as a traversal's are. */
const isInTraversal = (fiber: object): boolean =>
  "_steps" in fiber && Array.isArray(fiber._steps) && fiber._steps.length > 0

/** Runs an effect, and leaves it to `send` to have its requests resolved. The effect then waits for their results. */
const intercept = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  send: (requests: RequestBlock.RequestBlock) => Effect.Effect<unknown>
): Effect.Effect<A, E, R> => {
  const from = (part: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.flatMap(Effect.step(part), (step) =>
      step._op === "Blocked"
        ? Effect.zipRight(send(step.effect_instruction_i0), from(step.effect_instruction_i1))
        : step
    )
  // The rest of the effect holds its finalizers, so no interruption may come between two parts.
  return Effect.uninterruptibleMask((restore) => from(restore(effect)))
}

/** Gives requests an owner, unless an inner load has. */
const adopt = (requests: RequestBlock.RequestBlock, owner: Owner): RequestBlock.RequestBlock =>
  RequestBlock.reduce(requests, {
    emptyCase: () => RequestBlock.empty,
    parCase: RequestBlock.parallel,
    seqCase: RequestBlock.sequential,
    singleCase: (resolver, entry) => {
      if (owners.has(requestOf(entry))) return RequestBlock.single(resolver, entry)
      owners.set(requestOf(entry), owner)
      return RequestBlock.single(forOwners(resolver), entry)
    }
  })

/** Every request is an object. */
const requestOf = ({ request }: Request.Entry<unknown>) => request as object

/**
 * Runs a resolver as part of all loads that have asked it. A request that was hurried comes here twice. The second time
 * it is only waited for, since Effect interrupts the requests that a resolver leaves open.
 */
const forOwners = (resolver: RequestResolver.RequestResolver<unknown>): RequestResolver.RequestResolver<unknown> =>
  RequestResolver.makeWithEntry((batches: Array<Array<Request.Entry<unknown>>>) =>
    Effect.suspend(() => {
      const earlier = batches.flat().filter((entry) => sent.has(entry))
      const fresh = batches.map((batch) => batch.filter((entry) => !sent.has(entry))).filter(Arr.isNonEmptyArray)
      for (const entry of fresh.flat()) sent.add(entry)
      const all = [...new Set(fresh.flat().flatMap((entry) => owners.get(requestOf(entry)) ?? []))]
      const [loads, flights] = [all.flatMap(({ loads }) => loads), all.flatMap(({ flights }) => flights)]
      return Effect.zipRight(
        fresh.length === 0 ? Effect.void : Frames.enter(loads, flights, resolver.runAll(fresh)),
        Effect.forEach(earlier, ({ result }) => Effect.exit(Fibers.stay(Deferred.await(result))), { discard: true })
      )
    })
  ).identified("effect-ghostdb/loads", resolver)
