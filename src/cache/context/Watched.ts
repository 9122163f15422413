/**
 * Keeps a `RequestResolver` from caching data under the wrong tags or tenant. Effect runs a batch with the context of
 * its first caller, and does not tell who else has asked. So one `Supervisor` **watches** the fibers of loads
 * (computations of cached values) and of tenants. Say that the loads A and B each make a request:
 *
 * 1. A's request starts the batch's fiber. `onStart` sets flags in that fiber's context.
 * 2. A blocks. Its request is **announced**, which means that the batch knows A anyway, so A is not listed.
 * 3. B's request joins the batch, and B blocks. `onBlock` moves B from `awake` to `#unexamined`.
 * 4. The resolver reads the cache, which sees the flags, and asks for the `requesters`. That finds B waiting for a
 *    request, so what the batch reads gives its tags to B too.
 * 5. The batch answers, and `onUnblock` moves A and B back to `awake`.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { identity } from "effect/Function"
import * as Scheduler from "effect/Scheduler"
import * as Supervisor from "effect/Supervisor"
import { perProcess } from "../../core/model/perProcess.ts"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as CurrentNamespace from "./CurrentNamespace.ts"

export type AnyFiber = Fiber.Fiber<unknown, unknown>

export type Flag = Context.Reference<boolean>

/** Set in a batch, and inherited by its forks. Unlike the next two flags, it is never cleared. */
export const InBatch: Flag = Fibers.reference("effect-ghostdb/InBatch", false)

/** Set in a batch that may also work for loads which its context does not name. */
export const ForOtherLoads: Flag = Fibers.reference("effect-ghostdb/ForOtherLoads", false)

/** Set in a batch that may also work for other tenants than the one in its context. */
export const ForOtherTenants: Flag = Fibers.reference("effect-ghostdb/ForOtherTenants", false)

/**
 * A batch's context with its flags. If its first caller has no tenant, `JoinedBatches.ts` sets `ForOtherTenants` later,
 * in case a tenant has joined.
 */
const withBatchFlags = (batch: AnyFiber) =>
  [InBatch, ForOtherLoads, ...(CurrentNamespace.hasTenant(batch) ? [ForOtherTenants] : [])].reduce(
    (context, flag) => Context.add(context, flag, true),
    batch.context
  )

const haveSameServices = (first: Context.Context<never>, second: Context.Context<never>) => {
  // A load whose SQL statements are observed has its own supervisor. Checking that first saves copying both contexts.
  if (Context.get(first, Supervisor.Supervisor) !== Context.get(second, Supervisor.Supervisor)) return false
  const [one, other] = [Fibers.mapOf(first), Fibers.mapOf(second)]
  return one.size === other.size && one.entries().every(([key, service]) => other.get(key) === service)
}

/**
 * Whether a context may be a batch's: Effect adds a `Scheduler` to that, and other contexts seldom have one. On a
 * version of Effect that does not add it, any context may be.
 */
export const hasScheduler = (context: Context.Context<never>): boolean =>
  Context.getOrUndefined(context, Scheduler.Scheduler) !== undefined || !EffectInternals.namesSchedulers()

/** Called when a watched fiber gets the answer to a request. `isAnnounced` says that the batch knew the fiber. */
export type OnAnswer = (fiber: AnyFiber, isAnnounced: boolean) => void

class Watcher implements Supervisor.Supervisor {
  /** The fibers that are running, or ready to. */
  readonly awake = new Set<AnyFiber>()
  /** The first fibers of the running batches that watched fibers have begun. */
  readonly batches = new Set<AnyFiber>()
  onAnswer: OnAnswer | undefined = undefined
  /** The context of the fiber that {@link fork} is starting. */
  forked: Context.Context<never> | undefined = undefined
  /** The fibers that are blocked on something unknown, which may be a request. `requesters` examines them lazily. */
  readonly #unexamined = new Set<AnyFiber>()
  readonly #requesters = new Set<AnyFiber>()
  #requesterList: ReadonlyArray<AnyFiber> | undefined = undefined
  /**
   * For each fiber, its `currentOpCount` at its last announced request. If it blocks at the same count, it waits for
   * that request.
   */
  readonly #announced = new WeakMap<AnyFiber, number>()
  /** The context of a batch's fiber that has just been interrupted, by which `#beginsBatch` knows its successor. */
  #interrupted: Context.Context<never> | undefined = undefined

  get isIdle(): boolean {
    return this.awake.size + this.#unexamined.size + this.#requesters.size === 0
  }

  /** The fibers that wait for a request that was not announced. The list stays the same object until it changes. */
  requesters(): ReadonlyArray<AnyFiber> {
    // If this version of Effect hides what a fiber waits for, any watched fiber may be waiting for a request.
    if (!EffectInternals.showsRequests()) return [...this.awake, ...this.#unexamined]
    if (this.#unexamined.size > 0) {
      for (const fiber of this.#unexamined) {
        if (!EffectInternals.awaitsRequest(fiber)) continue
        this.#requesters.add(fiber)
        this.#requesterList = undefined
      }
      this.#unexamined.clear()
    }
    this.#requesterList ??= [...this.#requesters]
    return this.#requesterList
  }

  /** Whether a new fiber without a parent runs a batch. Effect does not say so, but the fiber's context shows it. */
  #beginsBatch(fiber: AnyFiber): boolean {
    const { context } = fiber
    const starter = Fiber.getCurrent()
    if (starter === undefined) return false
    // On a version of Effect that leaves no sign in the context, it is safest to count every such fiber.
    if (!EffectInternals.namesSchedulers()) return true
    // A batch gets a copy of its first caller's context, never the same object, plus that caller's scheduler.
    if (starter.context === context || !hasScheduler(context)) return false
    if (haveSameServices(context, Context.add(starter.context, Scheduler.Scheduler, starter.cache.scheduler))) {
      this.announce(starter)
      return true
    }
    // If a later request fills a batch, Effect interrupts its fiber, and at once starts another with the same services.
    return this.#interrupted !== undefined && haveSameServices(withBatchFlags(fiber), this.#interrupted)
  }

  announce(fiber: AnyFiber): void {
    this.#announced.set(fiber, fiber.currentOpCount)
  }

  onStart(fiber: AnyFiber, parent: AnyFiber | undefined): void {
    if (parent === undefined && fiber.context !== this.forked && this.#beginsBatch(fiber)) {
      fiber.setContext(withBatchFlags(fiber))
      this.batches.add(fiber)
    }
    this.#interrupted = undefined
    this.awake.add(fiber)
  }

  onEnd(fiber: AnyFiber, exit: Exit.Exit<unknown, unknown>): void {
    this.awake.delete(fiber)
    this.batches.delete(fiber)
    if (exit._tag === "Failure" && fiber.getRef(InBatch)) this.#interrupted = fiber.context
  }

  onBlock(fiber: AnyFiber, blockedOn: object | undefined): void {
    this.awake.delete(fiber)
    const announcedAt = this.#announced.get(fiber)
    if (announcedAt !== undefined) this.#announced.delete(fiber)
    // Effect gives no `blockedOn` for a request, so a wait that has one is for something else.
    if (blockedOn === undefined && announcedAt !== fiber.currentOpCount) this.#unexamined.add(fiber)
  }

  onUnblock(fiber: AnyFiber): void {
    const [wasUnexamined, wasRequester] = [this.#unexamined.delete(fiber), this.#requesters.delete(fiber)]
    if (wasRequester) this.#requesterList = undefined
    this.awake.add(fiber)
    if (this.onAnswer === undefined) return
    // If Effect hides what a fiber waits for, any wait that another fiber ends may have been for a request.
    if (EffectInternals.showsRequests() ? EffectInternals.awaitsRequest(fiber) : Fiber.getCurrent() !== undefined)
      this.onAnswer(fiber, !wasUnexamined && !wasRequester)
  }
}

const watcher = perProcess("Watched/watcher", () => new Watcher())

const withWatcher = (supervisor: Supervisor.Supervisor | undefined): Supervisor.Supervisor =>
  supervisor === undefined || supervisor === watcher ? watcher : Supervisor.combine(supervisor, watcher)

export const isWatched = (fiber: AnyFiber): boolean => {
  const supervisor = EffectInternals.supervisorOf(fiber)
  return withWatcher(supervisor) === supervisor
}

/** A context whose new fibers are watched. */
export const supervised = <R>(context: Context.Context<R>): Context.Context<R> => {
  const ofForks = Context.get(context, Supervisor.Supervisor)
  const supervisor = withWatcher(ofForks)
  return supervisor === ofForks ? context : Context.add(context, Supervisor.Supervisor, supervisor)
}

/**
 * A context without one of a batch's flags. The flag is removed, not set to false: a resolver may provide this context
 * to its own batch later, and a false in it would overwrite that batch's flag.
 */
export const without = <R>(context: Context.Context<R>, flag: Flag): Context.Context<R> =>
  // A reference is no requirement of an effect, so the context keeps its type.
  Context.get(context, flag) ? (Context.omit(flag)(context) as typeof context) : context

/** Runs an effect with its fiber and its forks watched, in a context that lacks the flag `cleared`. */
export const run = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  cleared: Flag,
  change: (context: Context.Context<R>) => Context.Context<R> = identity
): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    const watched = Effect.updateContext(effect, (context: Context.Context<R>) =>
      change(supervised(without(context, cleared)))
    )
    if (isWatched(fiber)) return watched
    const own = EffectInternals.supervisorOf(fiber)
    EffectInternals.setSupervisor(fiber, withWatcher(own))
    watcher.awake.add(fiber)
    return Effect.onExitPrimitive(watched, () => {
      EffectInternals.setSupervisor(fiber, own)
      watcher.awake.delete(fiber)
      return undefined
    })
  })

/** Starts a load's fiber. Having no parent and perhaps its starter's services, it would otherwise pass for a batch. */
export const fork = <A, E, R>(context: Context.Context<R>, effect: Effect.Effect<A, E, R>): Fiber.Fiber<A, E> => {
  watcher.forked = context
  const fiber = Effect.runForkWith(context)(effect)
  watcher.forked = undefined
  return fiber
}

/** The watched fibers that wait for a batch which does not know of them. */
export const requesters = (): ReadonlyArray<AnyFiber> => watcher.requesters()

/** Sets the only listener for the answers that watched fibers get to their requests. */
export const onAnswers = (onAnswer: OnAnswer): void => {
  watcher.onAnswer = onAnswer
}

/** Whether a running batch that a watched fiber has begun passes the test. */
export const hasBatch = (test: (batch: AnyFiber) => boolean): boolean => watcher.batches.values().some(test)

/** Says that the request which the current fiber is making goes to a resolver that knows its callers. */
export const announceRequest = (): void => {
  const fiber = Fiber.getCurrent()
  if (fiber !== undefined) watcher.announce(fiber)
}

/** Whether there can be no {@link requesters}. This is cheap enough for each hit. */
export const isIdle = (): boolean => watcher.isIdle

export const isAnyRunnable = (): boolean => watcher.awake.size > 0

/**
 * Whether a watched fiber that passes the test is on the call stack. A request that fills a batch starts it
 * synchronously, so the batch runs before that caller is listed as waiting.
 */
export const runsInside = (test: (fiber: AnyFiber) => boolean): boolean =>
  watcher.awake.values().some((fiber) => EffectInternals.isRunning(fiber) && test(fiber))
