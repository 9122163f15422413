/**
 * Watches the fibers of cache loads and of tenants, by one `Supervisor`, so that a `RequestResolver` does not cache
 * data under the wrong tags or tenant. Effect runs a resolver's batch with the context of its first caller, and tells
 * nobody of the others. So this module flags each batch that a watched fiber begins, and knows which watched fibers
 * have joined some batch.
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

/** The loads that the context names are only those of the batch's first caller. */
export const ForOtherLoads: Flag = Fibers.reference("effect-ghostdb/ForOtherLoads", false)

/** The namespace of the context is only that of the batch's first caller. */
export const ForOtherTenants: Flag = Fibers.reference("effect-ghostdb/ForOtherTenants", false)

/** The context of a batch with its flags. Without a tenant, `JoinedBatches.ts` decides on `ForOtherTenants`. */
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

/** Whether a context has a `Scheduler`, as a batch's always does and others seldom do. In doubt, it is true. */
export const hasScheduler = (context: Context.Context<never>): boolean =>
  Context.getOrUndefined(context, Scheduler.Scheduler) !== undefined || !EffectInternals.namesSchedulers()

/** Is told that a fiber gets the answer to a request. `isAnnounced` says that the batch has known of the fiber. */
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
  /** For each fiber, the op count of its last **announced** request: one whose batch knows that the fiber has asked. */
  readonly #announced = new WeakMap<AnyFiber, number>()
  /** The context of a batch's fiber that has just been interrupted. */
  #interrupted: Context.Context<never> | undefined = undefined

  get isIdle(): boolean {
    return this.awake.size + this.#unexamined.size + this.#requesters.size === 0
  }

  /** The list stays the same object until it changes. */
  requesters(): ReadonlyArray<AnyFiber> {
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

  /**
   * A batch has no parent, and starts with a copy of its first caller's context, to which that caller's scheduler is
   * added. When a later request fills it, its fiber is interrupted, and another starts with such a copy.
   */
  #beginsBatch(fiber: AnyFiber): boolean {
    const { context } = fiber
    const starter = Fiber.getCurrent()
    if (starter !== undefined && !EffectInternals.namesSchedulers()) return true
    if (starter === undefined || starter.context === context || !hasScheduler(context)) return false
    if (haveSameServices(context, Context.add(starter.context, Scheduler.Scheduler, starter.cache.scheduler))) {
      this.announce(starter)
      return true
    }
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
    const step = this.#announced.get(fiber)
    if (step !== undefined) this.#announced.delete(fiber)
    if (blockedOn === undefined && step !== fiber.currentOpCount) this.#unexamined.add(fiber)
  }

  onUnblock(fiber: AnyFiber): void {
    const [wasUnexamined, wasRequester] = [this.#unexamined.delete(fiber), this.#requesters.delete(fiber)]
    if (wasRequester) this.#requesterList = undefined
    this.awake.add(fiber)
    if (this.onAnswer === undefined) return
    // If Effect does not show requests, any wait that a fiber ends may be one.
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
 * A context without a flag of a batch. The flag is removed, not set to false, so that no context which a resolver
 * provides to itself can cancel it.
 */
export const without = <R>(context: Context.Context<R>, flag: Flag): Context.Context<R> =>
  // A reference is no requirement of an effect, so the context keeps its type.
  Context.get(context, flag) ? (Context.omit(flag)(context) as typeof context) : context

/** Runs an effect in a changed context, watches its fiber and its forks, and takes a flag of a batch from it. */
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

/** Tells a function of each answer that a watched fiber gets, from now on. It takes the place of an earlier one. */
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

/** Whether any watched fiber is running or ready to. */
export const isAnyAwake = (): boolean => watcher.awake.size > 0

/** Whether the current fiber runs inside a step of a watched fiber that passes the test. */
export const runsInside = (test: (fiber: AnyFiber) => boolean): boolean =>
  watcher.awake.values().some((fiber) => EffectInternals.isRunning(fiber) && test(fiber))
