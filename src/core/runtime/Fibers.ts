/** Helpers for fibers: their services, their values, their waits, and forks in the background. */

import type * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as References from "effect/References"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as Supervisor from "effect/Supervisor"
import * as Tracer from "effect/Tracer"
import * as AsyncContext from "./AsyncContext.ts"
import * as EffectInternals from "./EffectInternals.ts"

// Services

/**
 * Whether the fiber's spans are recorded by an installed tracer. Effect's default tracer records none, and neither does
 * this package's wrapper around it, which has the member `isSilent`.
 */
export const isTraced = (fiber: Fiber.Fiber<unknown, unknown>): boolean => {
  const { tracer } = fiber.cache
  return tracer !== undefined && tracer !== Tracer.nativeTracer && !("isSilent" in tracer)
}

/**
 * `PgCache` runs a load in a context that records which services are read. That context offers this service, by which
 * the package's own code lists the services without being recorded.
 */
export interface Lister {
  /** The real context, which the recording one wraps. */
  readonly behind: Context.Context<never>
  readonly list: (context: Context.Context<never>) => ReadonlyMap<string, unknown>
}

export const Lister = Context.Service<never, Lister>("effect-ghostdb/Lister")

export const mapOf = (context: Context.Context<never>): ReadonlyMap<string, unknown> =>
  Context.getOrUndefined(context, Lister)?.list(context) ?? context.mapUnsafe

/** The same services in a context that records no reads, for services that cannot affect a load's result. */
export const withoutRecording = (context: Context.Context<never>): Context.Context<never> => {
  const lister = Context.getOrUndefined(context, Lister)
  return lister === undefined ? context : Context.makeUnsafe(lister.list(context))
}

/** `Effect.retry` and `Effect.repeat` give each attempt its own reference with this key. */
export const attemptKey = "effect/Schedule/CurrentMetadata"

/** The names of this package's own references. */
const ownNames = new Set<string>()

/** A reference of this package's own, which {@link callerServices} leaves out. */
export const reference = <A>(name: string, initial: A): Context.Reference<A> => {
  ownNames.add(name)
  return Context.Reference<A>(name, { defaultValue: () => initial })
}

/** The services and references of a context that may identify a caller, each with its key. */
export const callerServices = (context: Context.Context<never>): Iterable<readonly [unknown, unknown]> => {
  const incidental = [
    Tracer.ParentSpan,
    Scope.Scope,
    Scheduler.Scheduler,
    Supervisor.Supervisor,
    Metric.FiberRuntimeMetrics,
    References.CurrentLogSpans,
    References.CurrentStackFrame,
    References.TracerSpanAnnotations,
    References.TracerSpanLinks
  ].map(({ key }): string => key)
  return [...mapOf(context)].filter(([key]) => !incidental.includes(key) && !ownNames.has(key.replace(/#\d+$/, "")))
}

/** Milliseconds of the monotonic clock, which measures every duration, since the wall clock may be set. */
export const now = (clock: Clock.Clock): number => Number(clock.monotonicTimeNanosUnsafe()) / 1e6

/** Sleeps until a time of the monotonic clock. */
export const sleepUntil = (clock: Clock.Clock, at: number): Effect.Effect<void> =>
  Effect.sleep(Math.max(at - now(clock), 0))

/** Like `Effect.flatMap` on a service's tag, but in one step of the fiber, which `f` also gets. */
export const withService = <Self, S, A, E, R>(
  tag: Context.Key<Self, S>,
  f: (service: S, fiber: Fiber.Fiber<unknown, unknown>) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R | Self> => Effect.withFiber((fiber) => f(Context.getUnsafe(fiber.context, tag), fiber))

// Results

export const errorsOf = (cause: Cause.Cause<unknown>): ReadonlyArray<unknown> =>
  cause.reasons.flatMap((reason) =>
    reason._tag === "Interrupt" ? [] : [reason._tag === "Fail" ? reason.error : reason.defect]
  )

// Values

type Entry = readonly [key: string, service: unknown]

/**
 * Makes a function that lists the services whose keys have a prefix. Each load calls it, so it copies no context: it
 * reads Effect's own two layers, a `base` map that many contexts share, and an `overlay` list of later additions.
 */
const servicesWithPrefix = (prefix: string) => {
  // Only the keys are cached, since a service that refers back to its map would delay the collection of both.
  const keysByMap = new WeakMap<object, ReadonlyArray<string>>()
  const inMap = (services: ReadonlyMap<string, unknown>): ReadonlyArray<Entry> =>
    keysByMap
      .getOrInsertComputed(services, () => [...services.keys()].filter((key) => key.startsWith(prefix)))
      .map((key) => [key, services.get(key)])
  const find = (context: Context.Context<never>): ReadonlyArray<Entry> => {
    const real = Context.getOrUndefined(context, Lister)?.behind
    const layered = EffectInternals.layered(context)
    if (layered === undefined) return inMap(mapOf(context))
    const added: Array<Entry> = []
    for (let one = layered.overlay; one !== undefined; one = one.parent)
      if (one.key.startsWith(prefix)) added.unshift([one.key, one.value])
    // The base of a recording context would record these reads, so the real context is searched instead.
    const below = real === undefined ? inMap(layered.base) : find(real)
    return added.length === 0 ? below : below.length === 0 ? added : [...below, ...added]
  }
  return find
}

/** A value for each fiber. A forked fiber starts with that of its parent, and joining it changes nothing. */
export interface Local<A> {
  readonly get: Effect.Effect<A>
  readonly of: (fiber: Fiber.Fiber<unknown, unknown>) => A
  readonly locallyWith: <B, E, R>(effect: Effect.Effect<B, E, R>, change: (value: A) => A) => Effect.Effect<B, E, R>
  readonly changedIn: <R>(context: Context.Context<R>, change: (value: A) => A) => Context.Context<R>
}

/**
 * Makes a fiber-local value that forks inherit. It is a reference in the context, so providing a context that was
 * captured earlier would overwrite the fiber's own value. With `merge`, each value also has a **copy** under a unique
 * key, so that both survive:
 *
 * 1. A context is captured with the value `a`: `{ name: a, name#1: a }`.
 * 2. Another fiber has the value `b`: `{ name: b, name#2: b }`.
 * 3. That fiber is given the captured context: `{ name: a, name#1: a, name#2: b }`. Its value is `merge([a, b])`.
 *
 * Setting a value replaces all copies by one.
 */
export const inherited = <A>(
  name: string,
  initial: A,
  merge?: (values: ReadonlyArray<NonNullable<A>>) => A
): Local<A> => {
  const ref = reference(name, initial)
  let count = 0
  const copiesIn = servicesWithPrefix(`${name}#`)
  /** Only merged values are cached, since a value that refers back to its context delays the collection of both. */
  const merged = new WeakMap<object, A>()
  const valueIn = (context: Context.Context<never>): A => {
    const latest = Context.get(context, ref)
    return merge === undefined || latest === initial ? latest : mergedIn(context, latest, merge)
  }
  // Inside `valueIn`, these closures would make each of its calls allocate a scope.
  const mergedIn = (context: Context.Context<never>, latest: A, combine: NonNullable<typeof merge>): A => {
    const copies = copiesIn(context)
    if (copies.every((copy) => copy[1] === latest)) return latest
    // Only `withValue` adds these keys.
    const all = [...new Set([latest, ...copies.map(([, service]) => service)])] as Array<NonNullable<A>>
    return merged.getOrInsertComputed(context, () => combine(all))
  }
  const withValue = <R>(context: Context.Context<R>, change: (value: A) => A): Context.Context<R> => {
    const [own, before] = [context as Context.Context<never>, valueIn(context as Context.Context<never>)]
    const value = change(before)
    if (merge === undefined) return Context.add(context, ref, value)
    // Nobody sets such a value back to `initial`, so a context with that value has none of these keys.
    const keys = before === initial ? [] : copiesIn(own).map(([key]) => Context.Service<never, A>(key))
    // These keys are no requirements of any effect, so the context keeps its type.
    const cleared = keys.length === 0 ? context : (Context.omit(...keys)(context) as Context.Context<R>)
    return Context.addUnsafe<R, never, A>(Context.add(cleared, ref, value), `${name}#${++count}`, value)
  }
  return {
    get: Effect.withFiber((fiber) => Effect.succeed(valueIn(fiber.context))),
    of: (fiber) => valueIn(fiber.context),
    changedIn: withValue,
    locallyWith: <B, E, R>(effect: Effect.Effect<B, E, R>, change: (value: A) => A) =>
      Effect.updateContext(effect, (context: Context.Context<R>) => withValue(context, change))
  }
}

// Callers

/**
 * Tells a transport whether a request's caller still waits, so that it need not send a request that nobody wants.
 * `isWaiting` becomes false when the fiber is interrupted in `wait`.
 *
 * @category models
 * @since 0.1.0
 */
export interface Caller {
  isWaiting: boolean
}

export const withCaller = <A, E, R = never>(
  f: (fiber: Fiber.Fiber<unknown, unknown>, caller: Caller) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => Effect.withFiber((fiber) => f(fiber, { isWaiting: true }))

/** Like `Effect.callback`, but an interruption ends the caller's `isWaiting`. The caller's fiber runs it once. */
export const wait = <A, E>(
  caller: Caller,
  register: (resume: (next: Effect.Effect<A, E>) => void) => void
): Effect.Effect<A, E> =>
  Effect.callback((resume) => {
    register(resume)
    return Effect.sync(() => {
      caller.isWaiting = false
    })
  })

// Forks

/**
 * Forks the client's own background work outside any request's `AsyncLocalStorage` context. Otherwise the work would
 * keep the context of its first caller.
 */
export const forkOutsideRequest = <A, E, R, B, F, S>(
  work: Effect.Effect<A, E, R>,
  fork: (work: Effect.Effect<A, E, R>) => Effect.Effect<B, F, S>
): Effect.Effect<B, F, S> =>
  Effect.contextWith((context: Context.Context<S>) => {
    // The effect that only forks ends synchronously, so its exit is there at once.
    const exit = AsyncContext.outside(() => Effect.runForkWith(context)(fork(work))).pollUnsafe()
    return exit ?? Effect.die("the fork has not ended")
  })

export const forkScoped = <A, E, R>(
  work: Effect.Effect<A, E, R>
): Effect.Effect<Fiber.Fiber<A, E>, never, R | Scope.Scope> => forkOutsideRequest(work, Effect.forkScoped)

export const forkIn =
  (scope: Scope.Scope) =>
  <A, E, R>(work: Effect.Effect<A, E, R>): Effect.Effect<Fiber.Fiber<A, E>, never, R> =>
    forkOutsideRequest(work, Effect.forkIn(scope))

/**
 * Forks interruptible work that starts in this turn of the event loop, so that its request is sent together with the
 * caller's. The new fiber is not a child of the caller's, so the caller has to end it.
 */
export const forkNow = <A, E, R>(work: Effect.Effect<A, E, R>): Effect.Effect<Fiber.Fiber<A, E>, never, R> =>
  Effect.forkDetach(Effect.interruptible(work), { startImmediately: true })
