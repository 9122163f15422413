/**
 * Every undocumented behaviour of Effect that this package relies on. Each has a safe fallback for when it is missing,
 * and most have a probe that tests them at run time.
 */
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as References from "effect/References"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as Fibers from "./Fibers.ts"
import * as Probes from "./Probes.ts"

/** The oldest version of Effect that this package supports. */
export const oldest = "4.2.3"

// Resolvers

/**
 * Whether a context has the mark of a resolver, which is the default scheduler as an explicit service. Effect gives a
 * resolver's fiber its caller's scheduler as a service, even the default one, which a context usually leaves out. With
 * a scheduler of the user's, every fiber has that service, and a resolver cannot be told. A `ManagedRuntime` builds its
 * layers with the same mark, so the fibers and contexts that a layer keeps have it too.
 */
export const hasResolverMark = (context: Context.Context<never>): boolean =>
  Context.getOrUndefined(context, Scheduler.Scheduler) === Context.get(Context.empty(), Scheduler.Scheduler)

const keysAfterMark = (context: Context.Context<never>): Set<unknown> => {
  const keys = [...context.mapUnsafe.keys()]
  return new Set(keys.slice(keys.indexOf(Scheduler.Scheduler.key) + 1))
}

/** Whether the mark of a resolver is followed by a scope, as in the context with which a `ManagedRuntime` builds layers. */
export const hasScopeAfterMark = (context: Context.Context<never>): boolean =>
  keysAfterMark(context).has(Scope.Scope.key)

/**
 * Whether no service was added to a context after the `Scheduler` service that marks a resolver (`hasResolverMark`).
 * That is usual in a resolver. It is unusual for a `ManagedRuntime`, which adds the same service before the scope and
 * the services of its layers.
 */
export const endsWithResolverMark = (context: Context.Context<never>): boolean => {
  const later = keysAfterMark(context)
  later.delete(References.CurrentLogAnnotations.key)
  return !later.has(Scope.Scope.key) && [...Fibers.callerServices(context)].every(([key]) => !later.has(key))
}

/**
 * Removes the scheduler service by which a resolver is recognized. The scheduler is a reference, which is no
 * requirement of an effect, so the context keeps its type.
 */
export const withoutResolverMark = <R>(context: Context.Context<R>): Context.Context<R> =>
  hasResolverMark(context) ? (Context.omit(Scheduler.Scheduler)(context) as Context.Context<R>) : context

const marksResolvers = Probes.once(() => {
  const resolver = RequestResolver.make<Request.Request<boolean>>(([entry]) =>
    Effect.withFiber((fiber) => Request.succeed(entry, hasResolverMark(fiber.context)))
  )
  // Effect starts a batch in two ways: when its delay has ended, and when it is full. Neither waits here.
  return [
    RequestResolver.setDelayEffect(resolver, Effect.void),
    RequestResolver.batchN(RequestResolver.setDelayEffect(resolver, Effect.never), 1)
  ].every((resolver) => {
    const exit = Effect.runFork(Effect.request(Request.of<Request.Request<boolean>>()(), resolver)).pollUnsafe()
    return exit?._tag === "Success" && exit.value
  })
})

/** Whether the fiber with this context runs a resolver. In doubt, the answer is yes. */
export const mayBeResolver = (context: Context.Context<never>): boolean => !marksResolvers() || hasResolverMark(context)

// Forks

/** The running children of a fiber, which only a private member tells at once. Without that, it gives undefined. */
export const childrenOf = (fiber: object): ReadonlySet<object> | undefined =>
  "_children" in fiber && fiber._children instanceof Set ? fiber._children : undefined

// The running fiber

type Running = Fiber.Fiber<unknown, unknown> | undefined

const runningKey = "~effect/Fiber/currentFiber"

/** Whether {@link watchRunningFiber} works. This must be called in a fiber. */
export const showsRunningFiber = (): boolean => {
  const fiber = Fiber.getCurrent()
  return fiber !== undefined && Reflect.get(globalThis, runningKey) === fiber
}

/**
 * Calls `onSwitch` whenever any fiber starts, resumes or pauses, until the returned function is called. Effect has no
 * hook for that, but it writes the running fiber into a global, which gets a setter. A later call replaces the listener.
 */
export const watchRunningFiber = (onSwitch: (fiber: Running, previous: Running) => void): (() => void) => {
  const define = (member: PropertyDescriptor) =>
    void Object.defineProperty(globalThis, runningKey, { ...member, configurable: true, enumerable: true })
  let running: Running = Fiber.getCurrent()
  const set = (fiber: Running) => {
    const previous = running
    running = fiber
    onSwitch(fiber, previous)
  }
  define({ get: () => running, set })
  return () => define({ value: running, writable: true })
}

// Deferreds

type Resume<A, E> = (result: Effect.Effect<A, E>) => void

const takeByMembers = <A, E>(deferred: Deferred.Deferred<A, E>, result: Effect.Effect<A, E>) => {
  const { resumes } = deferred
  deferred.effect = result
  deferred.resumes = undefined
  return resumes
}

/**
 * Takes over a deferred's waiters without private members: they are resumed, and wait again on a callback. That takes
 * twice as long, which slows the hits that share a lookup.
 */
const takeByWaiting = <A, E>(deferred: Deferred.Deferred<A, E>, result: Effect.Effect<A, E>) => {
  const resumes: Array<Resume<A, E>> = []
  let isPast = false
  const waitAgain = Effect.callback<A, E>((resume) => void resumes.push(resume))
  Deferred.doneUnsafe(
    deferred,
    Effect.suspend(() => (isPast ? result : waitAgain))
  )
  isPast = true
  return resumes
}

const showsWaiters = Probes.once(() => {
  const deferred = Deferred.makeUnsafe<void>()
  const wait = () => Effect.runFork(Deferred.await(deferred))
  const early = wait()
  for (const resume of takeByMembers(deferred, Effect.void) ?? []) resume(Effect.void)
  return Deferred.isDoneUnsafe(deferred) && [early, wait()].every((fiber) => fiber.pollUnsafe()?._tag === "Success")
})

/** Completes a deferred that is still open, and leaves it to the caller to resume the fibers that wait for it. */
export const takeWaiters = <A, E>(
  deferred: Deferred.Deferred<A, E>,
  result: Effect.Effect<A, E>
): ReadonlyArray<Resume<A, E>> | undefined => (showsWaiters() ? takeByMembers : takeByWaiting)(deferred, result)

// HTTP

/** The members of a request that are read. Only the server for Node.js has a `socket` and a `response`, which is private. */
interface HttpRequest {
  readonly headers?: { readonly upgrade?: string }
  readonly source?: { readonly socket?: { readonly bytesWritten?: number } }
  readonly response?: { readonly headersSent?: boolean }
}

/** The request is found by its key, so that no program has to load the modules of Effect's HTTP server. */
const httpRequest = Context.Service<never, HttpRequest>("effect/http/HttpServerRequest")

/**
 * Returns a function that says whether the response has begun since this call, or undefined outside a request. The
 * request's fiber may go on for hours after that, to stream the response or to serve a WebSocket. If it cannot tell for
 * a WebSocket, it says yes.
 */
export const watchResponse = (context: Context.Context<never>): (() => boolean) | undefined => {
  const request = Context.getOrUndefined(context, httpRequest)
  if (request === undefined) return undefined
  const progress =
    request.headers?.upgrade === undefined
      ? () => request.response?.headersSent
      : () => request.source?.socket?.bytesWritten ?? Number.NaN
  const before = progress()
  return () => progress() !== before
}

// SQL

const innermost = Context.Service<never, Context.Key<never, object>>("effect/sql/CurrentTransactionService")

/** The key of the service of the innermost transaction. See {@link namesTransactions}. */
export const transactionKey = (context: Context.Context<never>): Context.Key<never, object> | undefined =>
  Context.getOrUndefined(context, innermost)

let isKeyProven = false

/**
 * Whether Effect is known to put a {@link transactionKey} into the context of every transaction, so that a context
 * without that key has no transaction. It is false until {@link check} has verified this.
 */
export const namesTransactions = (): boolean => isKeyProven

/**
 * Runs a transaction without a database, to check that `transactionKey` finds it. Effect's SQL module is unstable, so
 * it is not among the imports above: a program that uses no SQL must start without it.
 */
const probeTransaction = async (): Promise<boolean> => {
  try {
    const SqlClient = await import("effect/sql/SqlClient")
    const transactionService = Context.Service<never, readonly [conn: object, depth: number]>("effect-ghostdb/probe")
    const nothing = () => Effect.void
    const withTransaction = SqlClient.makeWithTransaction({
      transactionService,
      spanAttributes: [],
      acquireConnection: () => Effect.succeed({}),
      begin: nothing,
      savepoint: nothing,
      commit: nothing,
      rollback: nothing,
      rollbackSavepoint: nothing
    })
    return transactionKey(Effect.runSync(withTransaction(Effect.context<never>()))) === transactionService
  } catch {
    return false
  }
}

/** Runs all probes of Effect's undocumented behaviour, and calls `report` for each that fails. */
export const check = async (report: (missing: Probes.Missing) => void): Promise<void> => {
  const lacks = (member: string, consequence: string) => report({ owner: "Effect", member, consequence })
  if (!marksResolvers()) {
    lacks(
      "the Scheduler service in the context of a resolver",
      "a read inside a load waits only briefly for another caller's load of its key, and then loads it again"
    )
  }
  if (!showsWaiters()) lacks("the members effect and resumes of a Deferred", "reads that wait for others are slower")
  isKeyProven = await probeTransaction()
  if (!isKeyProven) {
    lacks(
      "the reference effect/sql/CurrentTransactionService",
      "stores search all services of their callers for a transaction, which is slower"
    )
  }
}
