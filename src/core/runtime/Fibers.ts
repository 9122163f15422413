/**
 * Helpers for fibers, written for this version of Effect: they read a fiber's services, tell whether a caller still
 * waits for a reply, and control in which `AsyncLocalStorage` context a fiber continues (see {@link AsyncContext}).
 * Effect resumes a fiber in the context of whoever wakes it. So a fiber that other code will wake must wait through
 * this module, and a fiber that belongs to no caller must be forked through it.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as DefaultServices from "effect/DefaultServices"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Fiber from "effect/Fiber"
import * as FiberRef from "effect/FiberRef"
import * as FiberRefs from "effect/FiberRefs"
import { globalValue } from "effect/GlobalValue"
import * as Option from "effect/Option"
import * as RuntimeFlags from "effect/RuntimeFlags"
import type * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Tracer from "effect/Tracer"
import * as AsyncContext from "./AsyncContext.js"
import * as EffectInternals from "./EffectInternals.js"

// Services

// Effect's default tracer, which exports no spans.
const defaultTracer = Context.get(DefaultServices.liveServices, Tracer.Tracer)

/** Whether the fiber's spans are recorded by an installed tracer. */
export const isTraced = (fiber: Fiber.RuntimeFiber<unknown, unknown>): boolean => fiber.currentTracer !== defaultTracer

/** The fiber that is running the caller's code, if any. */
export const running = (): Fiber.RuntimeFiber<unknown, unknown> | undefined =>
  Option.getOrUndefined(Fiber.getCurrentFiber())

/** The fiber's services. */
export const contextOf = (fiber: Fiber.RuntimeFiber<unknown, unknown>): Context.Context<never> => fiber.currentContext

/**
 * A service that a context may lack. Every call of a store asks for two services, so this reads the context's map
 * directly.
 */
export const optional = <Self, S>(context: Context.Context<never>, tag: Context.Tag<Self, S>): S | undefined =>
  context.unsafeMap.get(tag.key)

/** All services of a context. */
export const servicesOf = (context: Context.Context<never>): Iterable<unknown> => context.unsafeMap.values()

/** `Effect.retry` and `Effect.repeat` give each attempt its own service with this key. */
export const attemptKey = "effect/Schedule/CurrentIterationMetadata"

/** The services that may identify a caller, such as a tenant, with their keys: all but the span and the scope. */
export const callerServices = (context: Context.Context<never>): Iterable<readonly [unknown, unknown]> =>
  [...context.unsafeMap].filter(([key]) => key !== Tracer.ParentSpan.key && key !== Scope.Scope.key)

/** The `FiberRef`s that this package has made. They do not identify a caller, so `callerReferences` leaves them out. */
const incidental = /* @__PURE__ */ new Set<unknown>()

/** The fiber's `FiberRef`s that may identify a caller, such as a tenant, with their values. */
export const callerReferences = (
  fiber: Fiber.RuntimeFiber<unknown, unknown>
): Iterable<readonly [unknown, unknown]> => {
  const ofEffect: ReadonlyArray<unknown> = [
    FiberRef.currentContext,
    FiberRef.currentLogAnnotations,
    FiberRef.currentLogSpan,
    FiberRef.currentRuntimeFlags,
    FiberRef.currentScheduler,
    FiberRef.currentTracerSpanAnnotations,
    FiberRef.currentTracerSpanLinks,
    FiberRef.interruptedCause
  ]
  return Array.from(fiber.getFiberRefs().locals.keys(), (ref) => [ref, fiber.getFiberRef(ref)] as const).filter(
    ([ref, value]) =>
      value !== FiberRefs.getOrDefault(FiberRefs.empty(), ref) &&
      !incidental.has(ref) &&
      !ofEffect.includes(ref) &&
      !EffectInternals.isOfBatch(ref)
  )
}

/** The fiber's clock. */
export const clockOf = (fiber: Fiber.RuntimeFiber<unknown, unknown>): Clock.Clock =>
  Context.get(fiber.currentDefaultServices, Clock.Clock)

/**
 * Milliseconds of the monotonic clock, by which every duration is measured: the wall clock may be set while a command
 * runs.
 */
export const now = (clock: Clock.Clock): number => Number(clock.unsafeCurrentTimeNanos()) / 1e6

/**
 * Sleeps until a time of the monotonic clock, as the first step of a fiber that may be interrupted at once. The fiber
 * yields first: in Effect 3.19, it would otherwise be interrupted halfway through taking the lock of a `TestClock`,
 * which then never moves or closes. A sleep of no time does not take that lock.
 */
export const sleepUntil = (clock: Clock.Clock, at: number): Effect.Effect<void> =>
  at <= now(clock)
    ? Effect.sleep(0)
    : Effect.flatMap(Effect.yieldNow(), () => Effect.sleep(Math.max(at - now(clock), 0)))

/** The time of an event of a span, in nanoseconds since 1970. Durations are measured by another clock in Effect 4. */
export const unixNanos = (clock: Clock.Clock): bigint => clock.unsafeCurrentTimeNanos()

/**
 * `Effect.flatMap` of a service, which also passes the fiber. It takes one step of the fiber's runtime instead of
 * three.
 */
export const withService = <Self, S, A, E, R>(
  tag: Context.Tag<Self, S>,
  f: (service: S, fiber: Fiber.RuntimeFiber<unknown, unknown>) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R | Self> =>
  Effect.withFiberRuntime<A, E, R | Self>((fiber) => f(Context.unsafeGet(fiber.currentContext, tag), fiber))

// Results

/** Like `Effect.succeed`, but `resultOf` can read the result without running a fiber. Every `Either` is an effect. */
export const succeed: <A>(value: A) => Effect.Effect<A> = Either.right

/** Like `Effect.fail`, but `resultOf` can read the result without running a fiber. */
export const fail: <E>(error: E) => Effect.Effect<never, E> = Either.left

/** The result of an effect that is already finished, as a synchronous schema's effect is; otherwise undefined. */
export const resultOf = <A, E, R>(effect: Effect.Effect<A, E, R>): Either.Either<A, E> | undefined =>
  // As an effect, an Either has the same type parameters.
  Either.isEither(effect) ? (effect as Either.Either<A, E>) : undefined

/** Every failure and defect of a cause. */
export const errorsOf = (cause: Cause.Cause<unknown>): ReadonlyArray<unknown> => [
  ...Cause.failures(cause),
  ...Cause.defects(cause)
]

// Values

/** A value for each fiber. A forked fiber starts with its parent's value, and joining it changes nothing. */
export interface Local<A> {
  readonly get: Effect.Effect<A>
  readonly of: (fiber: Fiber.RuntimeFiber<unknown, unknown>) => A
  readonly locallyWith: <B, E, R>(effect: Effect.Effect<B, E, R>, change: (value: A) => A) => Effect.Effect<B, E, R>
}

/**
 * Makes a {@link Local}. In Effect 4 a fiber can have several values at once, which `merge` combines. In Effect 3 it
 * has only one.
 */
export const inherited = <A>(
  name: string,
  initial: A,
  _merge?: (values: ReadonlyArray<NonNullable<A>>) => A
): Local<A> => {
  const ref = globalValue(name, () => FiberRef.unsafeMake(initial, { join: (own) => own }))
  incidental.add(ref)
  return {
    get: FiberRef.get(ref),
    of: (fiber) => fiber.getFiberRef(ref),
    locallyWith: (effect, change) => Effect.locallyWith(effect, ref, change)
  }
}

// Callers

/**
 * The fiber that waits for a command, or undefined if it is uninterruptible. A command checks this fiber to learn
 * whether its caller was interrupted, because an interruption handler for each wait would cost a third of a command's
 * time.
 *
 * @category models
 * @since 0.1.0
 */
export type Caller = Fiber.RuntimeFiber<unknown, unknown> | undefined

/**
 * Calls `f` with the current fiber, and with the same fiber as a {@link Caller}, or undefined if it is uninterruptible.
 */
export const withCaller: <A, E, R = never>(
  f: (fiber: Fiber.RuntimeFiber<unknown, unknown>, caller: Caller) => Effect.Effect<A, E, R>
) => Effect.Effect<A, E, R> = (f) =>
  Effect.withFiberRuntime((fiber, { runtimeFlags }) =>
    f(fiber, RuntimeFlags.interruptible(runtimeFlags) ? fiber : undefined)
  )

/**
 * An effect that waits until it is resumed, and continues with the effect passed to `resume`, in the caller's own
 * `AsyncLocalStorage` context. The caller's fiber runs it once.
 */
export const wait = <A, E>(
  _: Caller,
  register: (resume: (next: Effect.Effect<A, E>) => void) => void
): Effect.Effect<A, E> => async(register)

/** Whether the caller still waits for its command, which means that it has not been interrupted. */
export const isWaiting = (caller: Caller): boolean =>
  caller === undefined || Cause.isEmpty(caller.getFiberRef(FiberRef.interruptedCause))

const stopped = /* @__PURE__ */ new WeakSet<object>()

/**
 * Stops the current fiber. At its first call, an interruptible fiber dies with `defect`, because a stream would wait
 * forever for a fiber that interrupts itself. If the fiber calls this again, or is uninterruptible, it is interrupted,
 * which takes effect once it is interruptible.
 */
export const stop = (defect: unknown): Effect.Effect<void> =>
  withCaller((fiber, caller) => {
    const dies = caller !== undefined && !stopped.has(fiber)
    stopped.add(fiber)
    return dies ? Effect.die(defect) : Effect.zipRight(Fiber.interruptFork(fiber), Effect.yieldNow())
  })

// Contexts

/** Runs the tasks of another scheduler in one fixed `AsyncLocalStorage` context, whoever schedules them. */
class Within implements Scheduler.Scheduler {
  constructor(
    readonly base: Scheduler.Scheduler,
    private readonly run: (task: Scheduler.Task) => void
  ) {}

  shouldYield(fiber: Fiber.RuntimeFiber<unknown, unknown>): number | false {
    return this.base.shouldYield(fiber)
  }

  scheduleTask(task: Scheduler.Task, priority: number, fiber?: Fiber.RuntimeFiber<unknown, unknown>): void {
    this.base.scheduleTask(() => this.run(task), priority, fiber)
  }
}

/**
 * Calls `f` with the fiber's own scheduler, without any `Within` around it. The user's code runs with that scheduler,
 * because that code may change its `AsyncLocalStorage` context.
 */
const withOwnScheduler = <A, E, R>(f: (own: Scheduler.Scheduler) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiberRuntime(({ currentScheduler: current }) => f(current instanceof Within ? current.base : current))

/** Wraps a scheduler so that its tasks run in the `AsyncLocalStorage` context that is current at this call. */
const here = (own: Scheduler.Scheduler) =>
  new Within(
    own,
    AsyncContext.bind((task: Scheduler.Task) => task())
  )

/** Like `Effect.async`, but the fiber goes on in its own `AsyncLocalStorage` context, whoever resumes it. */
export const async = <A, E = never>(
  register: (resume: (next: Effect.Effect<A, E>) => void) => Effect.Effect<void> | void
): Effect.Effect<A, E> => Effect.async<A, E>((resume) => register(AsyncContext.bind(resume)))

/**
 * Wraps a wait for a `Deferred`, a latch or a queue, so that the fiber continues in its own `AsyncLocalStorage`
 * context, whoever wakes it.
 */
export const stay = <A, E, R>(wait: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  withOwnScheduler((own) => Effect.withScheduler(wait, here(own)))

/** {@link stay} for a stream whose values others produce. */
export const stayStream = <A, E, R>(self: Stream.Stream<A, E, R>): Stream.Stream<A, E, R> =>
  Stream.unwrapScoped(Effect.map(Stream.toPull(self), (pull) => Stream.repeatEffectChunkOption(stay(pull))))

/** Wraps an effect so that its finalizers run in its own `AsyncLocalStorage` context, whoever interrupts it. */
export const interruptible = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  withOwnScheduler((own) =>
    Effect.uninterruptibleMask((restore) =>
      Effect.flatMap(Effect.forkDaemon(restore(Effect.withScheduler(self, own))), (fiber) =>
        Effect.onInterrupt(restore(Fiber.join(fiber)), () => Fiber.interrupt(fiber))
      )
    ).pipe(Effect.withScheduler(here(own)))
  )

/**
 * `Effect.timeoutOption` for any caller: the timeout always interrupts the effect, and an interruption of the caller
 * does so only if the caller is interruptible. Effect passes an interruption on to the children of a fiber even if the
 * fiber is uninterruptible, so the timeout runs in a daemon fiber.
 */
export const timeoutOption = <A, E, R>(
  self: Effect.Effect<A, E, R>,
  millis: number
): Effect.Effect<Option.Option<A>, E, R> => interruptible(Effect.interruptible(Effect.timeoutOption(self, millis)))

/**
 * Forks the client's own background work with `fork`, in an `AsyncLocalStorage` context that belongs to no request.
 * Otherwise it would keep the first caller's context. The work is interruptible even if its caller is not: otherwise
 * closing its scope would wait for it forever.
 */
export const outside = <A, E, R, B, F, S>(
  work: Effect.Effect<A, E, R>,
  fork: (work: Effect.Effect<A, E, R>) => Effect.Effect<B, F, S>
): Effect.Effect<B, F, S> =>
  withOwnScheduler((own) =>
    Effect.withScheduler(
      fork(Effect.interruptible(Effect.withScheduler(work, own))),
      new Within(own, AsyncContext.outside)
    )
  )

/** Like `Effect.forkScoped`, but the fiber runs in the async context of no request: see {@link outside}. */
export const forkScoped = <A, E, R>(
  work: Effect.Effect<A, E, R>
): Effect.Effect<Fiber.RuntimeFiber<A, E>, never, R | Scope.Scope> => outside(work, Effect.forkScoped)

/** Like `Effect.forkIn`, but the fiber runs in the async context of no request: see {@link outside}. */
export const forkIn =
  (scope: Scope.Scope) =>
  <A, E, R>(work: Effect.Effect<A, E, R>): Effect.Effect<Fiber.RuntimeFiber<A, E>, never, R> =>
    outside(work, Effect.forkIn(scope))

/**
 * Forks interruptible work that starts in this turn of the event loop, so that its network request is sent together
 * with its caller's. The fiber is a daemon, so the caller has to end it.
 */
export const forkNow = <A, E, R>(work: Effect.Effect<A, E, R>): Effect.Effect<Fiber.RuntimeFiber<A, E>, never, R> =>
  Effect.forkDaemon(Effect.interruptible(work))
