/**
 * Recognizes the fibers of resolvers. A resolver runs a batch in a new fiber with the context of its first caller, so
 * nothing shows which other loads and tenants are waiting for it.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Clocks from "../../core/runtime/Clocks.ts"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import * as CurrentNamespace from "./CurrentNamespace.ts"
import * as Forks from "./Forks.ts"
import * as Frames from "./Frames.ts"
import * as Owners from "./Owners.ts"

/**
 * Runs a load's effect. The outermost load removes the resolver mark (see `EffectInternals.hasResolverMark`) from its
 * context, so that only the resolvers that it calls have the mark. It keeps the mark if it may work for several
 * tenants.
 */
export const asLoad = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) =>
    EffectInternals.hasResolverMark(fiber.context) &&
    Frames.innermost.of(fiber)?.outer === undefined &&
    !mayServeOthers(fiber)
      ? Effect.updateContext(effect, (context: Context.Context<R>) => EffectInternals.withoutResolverMark(context))
      : effect
  )

/**
 * True in a resolver that was called from a load, after {@link apart} has removed the scheduler service by which a
 * resolver's fiber is otherwise recognized.
 */
const InResolver = Context.Reference<boolean>("effect-ghostdb/InResolver", {
  defaultValue: () => false
})

/**
 * Runs an effect in the namespace of `owner`, which `enter` sets. Nothing can keep the effect's requests out of
 * other callers' batches, so a resolver must at least be recognized. For that, the resolver mark (see
 * `EffectInternals.hasResolverMark`) is removed from the context: a fiber that has it again is a resolver's.
 */
export const apart = <A, E, R>(
  owner: Owners.Owner,
  enter: <B, F, S>(part: Effect.Effect<B, F, S>) => Effect.Effect<B, F, S>,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    const entered = Forks.follow(enter(effect), Owners.isTenant(owner))
    if (!EffectInternals.hasResolverMark(fiber.context)) return entered
    const isInLoad = Frames.innermost.of(fiber) !== undefined
    return Effect.updateContext(entered, (context: Context.Context<R>) =>
      EffectInternals.withoutResolverMark(isInLoad ? Context.add(context, InResolver, true) : context)
    )
  })

/** Whether the fiber may run a batch with requests from other namespaces than that of its context. */
export const mayServeOthers = (fiber: Fiber.Fiber<unknown, unknown>): boolean => {
  const entered = CurrentNamespace.local.of(fiber) ?? CurrentNamespace.outside
  const isOutside = entered.owner === Owners.nobody
  if (isOutside ? !Forks.areTenantsRunning() : entered.fiber === fiber) return false
  if (!EffectInternals.hasResolverMark(fiber.context) || Forks.isInFamily(fiber)) return false
  return !isOutside || EffectInternals.endsWithResolverMark(fiber.context)
}

/** Whether a fiber inside a load may be running a resolver's batch that other, unknown loads also wait for. */
export const mayServeOtherLoads = ({ context }: Fiber.Fiber<unknown, unknown>): boolean =>
  EffectInternals.hasResolverMark(context) && EffectInternals.endsWithResolverMark(context)

/**
 * Whether a fork of a load may be a resolver's fiber. Unlike {@link mayServeOtherLoads}, that also holds after the
 * resolver has provided a service, as a transaction does.
 */
export const mayBeResolver = (fiber: Fiber.Fiber<unknown, unknown>): boolean =>
  (EffectInternals.hasResolverMark(fiber.context) && !EffectInternals.hasScopeAfterMark(fiber.context)) ||
  fiber.getRef(InResolver)

/**
 * How long a resolver waits for a running load before it gives up, in milliseconds of real time. A load of the same
 * store as the resolver's caller is probably itself waiting for this resolver, which is a deadlock. A load of another
 * store is probably just slow.
 */
const patience = { sameStore: 100, otherStore: 2000 }

/**
 * Runs `wait`, which waits for running loads, and returns true. A resolver that was called from a load gives up after a
 * while and returns false, since those loads may be waiting for its own batch. `isRecursive` says that one of them is
 * of the same store as the resolver's caller, which shortens the wait.
 */
export const waitUnlessAsked = (wait: Effect.Effect<void>, isRecursive: boolean): Effect.Effect<boolean> =>
  Effect.withFiber((fiber) => {
    const waited = Effect.as(wait, true)
    const isResolver = EffectInternals.mayBeResolver(fiber.context) || fiber.getRef(InResolver)
    if (Frames.innermost.of(fiber) === undefined || !isResolver) return waited
    const realClock = Clocks.real()
    return Effect.raceFirst(
      waited,
      Effect.as(
        Effect.provideService(
          Effect.sleep(isRecursive ? patience.sameStore : patience.otherStore),
          Clock.Clock,
          realClock
        ),
        false
      )
    )
  })
