/**
 * Replaced because Effect 4 parks no fiber for a batch: a resolver collects requests by itself, each with its context.
 * It runs in a new fiber with the context of its first caller, so nothing shows which other loads are waiting for it.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import * as Frames from "./Frames.js"

export interface Requester {
  readonly loads: Frames.Frame["loads"]
  readonly flights: ReadonlyArray<Frames.Framed>
}

export const loadsOf = (_request: object): Requester["loads"] | undefined => undefined

/**
 * Effect gives a resolver's fiber its caller's scheduler as a service, even the default one, which a context usually
 * leaves out. With a scheduler of the user's, every fiber has that service, and a resolver cannot be told.
 */
const namesDefaultScheduler = (context: Context.Context<never>): boolean =>
  Context.getOrUndefined(context, Scheduler.Scheduler) === Context.get(Context.empty(), Scheduler.Scheduler)

/** The outermost load leaves the default scheduler out of its context, so that only its resolvers have it there. */
export const asPartOf = <A, E, R>(_requester: Requester, effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) =>
    namesDefaultScheduler(fiber.context) && Frames.innermost.of(fiber)?.outer === undefined
      ? Effect.updateContext(effect, (context: Context.Context<R>) => withoutScheduler(context))
      : effect
  )

// A reference is no requirement of an effect, so the context keeps its type.
const withoutScheduler = <R>(context: Context.Context<R>) =>
  Context.omit(Scheduler.Scheduler)(context) as Context.Context<R>

export const awaitBatch: Effect.Effect<void> = Effect.void

/**
 * A resolver waits for a load for this many milliseconds of real time. A load of its caller's own store has probably
 * asked it too, while one of another store is probably just slow.
 */
const patience = { sameStore: 100, otherStore: 2000 }

/** Waits for loads that have begun. A resolver gives up, and answers false, since they may be in its own batch. */
export const waitUnlessAsked = (wait: Effect.Effect<void>, isRecursive: boolean): Effect.Effect<boolean> =>
  Effect.withFiber((fiber) => {
    const waited = Effect.as(wait, true)
    if (!namesDefaultScheduler(fiber.context) || Frames.innermost.of(fiber) === undefined) return waited
    const realClock = Context.get(Context.empty(), Clock.Clock)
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

export const unparked = <A, E, R>(work: (hurry?: () => void) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  work()
