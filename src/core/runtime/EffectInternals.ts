/**
 * Every undocumented behaviour of Effect that this package relies on. They stand in one file, in sections that do not
 * depend on each other, so that a new version of Effect needs a review of this file alone.
 *
 * Each has a safe fallback for when it is missing. Most have a feature test, named `shows…` or `names…`, which
 * `InternalsCheck.ts` runs.
 */
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as Predicate from "effect/Predicate"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import * as Scheduler from "effect/Scheduler"
import type * as Supervisor from "effect/Supervisor"
import * as FeatureTests from "./FeatureTests.ts"

/** The oldest version of Effect that this package supports. */
export const oldest = "4.2.3"

// Requests
//
// A resolver's batch runs in a fiber of its own, and Effect does not say which callers it serves. They are among the
// fibers that wait in `Effect.request` when the batch's delay ends. Both waits show in a fiber's `_stack`:
//
// - On top of a waiting caller's stack is a finalizer, whose argument is an effect, whose argument cancels the request.
// - At the bottom of the batch's stack is a `flatMap`, whose `payload` runs the batch after the delay.
//
// These functions are closures, so they are recognized by their source texts, which the feature tests learn.

/** The supervisor that hears of a fiber's waits. Effect chooses it when the fiber starts. */
export const supervisorOf = (fiber: object): Supervisor.Supervisor | undefined => Reflect.get(fiber, "supervisor")

export const setSupervisor = (fiber: object, supervisor: Supervisor.Supervisor | undefined): void =>
  void Reflect.set(fiber, "supervisor", supervisor)

/** Whether a fiber is in the middle of a step, which may have started or resumed the current one. In doubt, it is. */
export const isRunning = (fiber: object): boolean => Reflect.get(fiber, "_running") !== false

const argumentOf = (effect: unknown): unknown =>
  Predicate.hasProperty(effect, "~effect/Effect/args") ? effect["~effect/Effect/args"] : undefined

/** The source text of the function that would cancel a fiber's wait, which tells what the fiber waits for. */
const cancellerOf = (fiber: object): string | undefined => {
  const stack: unknown = Reflect.get(fiber, "_stack")
  const finalizer: unknown = Array.isArray(stack) ? stack.at(-1) : undefined
  const cancel = argumentOf(argumentOf(finalizer))
  return typeof cancel === "function" ? String(cancel) : undefined
}

/** What {@link cancellerOf} gives for a request, provided that {@link setSupervisor} works too. */
let requestCancellerSource: string | undefined

/** Whether a supervisor that is set hears of a request, and {@link awaitsRequest} works. */
export const showsRequests: () => boolean = FeatureTests.once(() => {
  const resolver = RequestResolver.setDelayEffect(
    RequestResolver.make<Request.Request<void>>(() => Effect.void),
    Effect.never
  )
  let isHeard = false
  const onBlock: Supervisor.Supervisor["onBlock"] = (_, blockedOn) => {
    // Effect names what a fiber waits on only for its own primitives, such as a queue, and a request is none.
    isHeard = blockedOn === undefined
  }
  const fiber = Effect.runFork(
    Effect.withFiber((fiber) => {
      setSupervisor(fiber, { onStart: constVoid, onEnd: constVoid, onUnblock: constVoid, onBlock })
      return Effect.request(Request.of<Request.Request<void>>()(), resolver)
    })
  )
  requestCancellerSource = cancellerOf(fiber)
  fiber.interruptUnsafe()
  return isHeard && requestCancellerSource !== undefined
})

/** Whether a fiber waits in `Effect.request`. {@link showsRequests} must hold. */
export const awaitsRequest = (fiber: object): boolean => cancellerOf(fiber) === requestCancellerSource

/** The outermost continuation of a waiting fiber, if that is the function of a `flatMap`. */
const lastStepOf = (fiber: object): { payload: (value: unknown) => unknown } | undefined => {
  const stack: unknown = Reflect.get(fiber, "_stack")
  return Array.isArray(stack) && typeof stack[0]?.payload === "function" ? stack[0] : undefined
}

/** The source text of Effect's function that runs a batch after its delay. */
let batchRunnerSource: string | undefined

const hookedDelays = new WeakSet<object>()

/**
 * Whether a fiber waits out the delay of a batch. If so, `f` is called when the delay is over, before the resolver
 * runs, unless an earlier call has already set an `f` for that batch. {@link showsBatches} must hold.
 */
export const afterDelayOfBatch = <F extends object>(fiber: F, f: (fiber: F) => void): boolean => {
  const step = lastStepOf(fiber)
  if (step === undefined) return false
  if (hookedDelays.has(step)) return true
  const run = step.payload
  if (String(run) !== batchRunnerSource) return false
  hookedDelays.add(step)
  step.payload = (value) => {
    f(fiber)
    return run(value)
  }
  return true
}

/** Whether {@link afterDelayOfBatch} works. */
export const showsBatches: () => boolean = FeatureTests.once(() => {
  const events: Array<string> = []
  const delay = Effect.withFiber((fiber) => {
    batchRunnerSource = String(lastStepOf(fiber)?.payload)
    afterDelayOfBatch(fiber, () => events.push("delayed"))
    return Effect.void
  })
  const resolver = RequestResolver.fromFunction<Request.Request<void>>(() => void events.push("resolved"))
  Effect.runFork(Effect.request(Request.of<Request.Request<void>>()(), RequestResolver.setDelayEffect(resolver, delay)))
  return events.join() === "delayed,resolved"
})

/** Whether Effect adds a scheduler to the context of a resolver's batch, which is what tells it from other fibers. */
export const namesSchedulers: () => boolean = FeatureTests.once(() => {
  let isNamed = false
  const resolver = RequestResolver.make<Request.Request<void>>(() =>
    Effect.map(Effect.context<never>(), (context) => {
      isNamed = Context.getOrUndefined(context, Scheduler.Scheduler) !== undefined
    })
  )
  Effect.runFork(
    Effect.request(Request.of<Request.Request<void>>()(), RequestResolver.setDelayEffect(resolver, Effect.void))
  )
  return isNamed
})

// Forks

/** The running children of a fiber, which only a private member tells at once. Without that, it gives undefined. */
export const childrenOf = (fiber: object): ReadonlySet<object> | undefined =>
  "_children" in fiber && fiber._children instanceof Set ? fiber._children : undefined

/** Whether {@link childrenOf} works. */
export const showsChildren: () => boolean = FeatureTests.once(() => {
  const shown = Effect.flatMap(Effect.forkChild(Effect.never, { startImmediately: true }), (child) =>
    Effect.withFiber((fiber) => Effect.succeed(childrenOf(fiber)?.has(child) === true))
  )
  return Effect.runSync(shown)
})

// Contexts

/** A service that was added to a context, and those that were added before. */
export interface Overlay {
  readonly key: string
  readonly value: unknown
  readonly parent: Overlay | undefined
}

/** A context is a map that many contexts share, and a short list of further services. */
interface Layered {
  readonly base: ReadonlyMap<string, unknown>
  readonly overlay?: Overlay | undefined
}

const showsOverlays = FeatureTests.once(() => {
  const base = new Map<string, unknown>([["a", 1]])
  const { base: own, overlay } = Object(Context.addUnsafe(Context.makeUnsafe(base), "b", 2))
  return own === base && overlay.key === "b" && overlay.value === 2 && overlay.parent === undefined
})

/** A context's services without a copy into one map. Without the private members, it gives undefined. */
export const layered = (context: Context.Context<never>): Layered | undefined =>
  showsOverlays() ? Object(context) : undefined

// Layers

/** The contexts that the layers of a memo map have built so far. Without the private members, there are none. */
export const builtBy = (memoMap: unknown): ReadonlyArray<Context.Context<never>> =>
  Array.from<unknown>(Object(memoMap).map?.values?.() ?? [])
    .map((entry): unknown => Object(entry).deferred?.effect?.value)
    .filter(Context.isContext)

// The running fiber

type Running = Fiber.Fiber<unknown, unknown> | undefined

const runningKey = "~effect/Fiber/currentFiber"

/** Whether {@link watchRunningFiber} works. This must be called in a fiber. */
export const showsRunningFiber = (): boolean => {
  const fiber = Fiber.getCurrent()
  return fiber !== undefined && Reflect.get(globalThis, runningKey) === fiber
}

type OnSwitch = (fiber: Running, previous: Running) => void

/** The setter of the global carries its listeners, so that all copies of this package share them. */
interface Setter {
  readonly listeners: Set<OnSwitch>
}

const defineRunning = (member: PropertyDescriptor) =>
  void Object.defineProperty(globalThis, runningKey, { ...member, configurable: true, enumerable: true })

const currentSetter = (): Setter | undefined => {
  const set = Object.getOwnPropertyDescriptor(globalThis, runningKey)?.set
  return set && "listeners" in set && set.listeners instanceof Set ? { listeners: set.listeners } : undefined
}

const defineSetter = (): Setter => {
  const listeners = new Set<OnSwitch>()
  let running: Running = Fiber.getCurrent()
  const set = (fiber: Running) => {
    const previous = running
    running = fiber
    for (const listener of listeners) listener(fiber, previous)
  }
  defineRunning({ get: () => running, set: Object.assign(set, { listeners }) })
  return { listeners }
}

/**
 * Calls `onSwitch` whenever any fiber starts, resumes or pauses, until the returned function is called. Effect has no
 * hook for that, but it writes the running fiber into a global, which gets a setter. A function listens at most once.
 */
export const watchRunningFiber = (onSwitch: OnSwitch): (() => void) => {
  const { listeners } = currentSetter() ?? defineSetter()
  listeners.add(onSwitch)
  return () => {
    if (listeners.delete(onSwitch) && listeners.size === 0) defineRunning({ value: Fiber.getCurrent(), writable: true })
  }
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
  let isCompleted = false
  const waitAgain = Effect.callback<A, E>((resume) => void resumes.push(resume))
  Deferred.doneUnsafe(
    deferred,
    Effect.suspend(() => (isCompleted ? result : waitAgain))
  )
  isCompleted = true
  return resumes
}

export const showsWaiters = FeatureTests.once(() => {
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

/** The members of a request that are read. Only Node.js' server has a `socket` and the private `response`. */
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
 * a WebSocket, it says yes. Without the response, it goes by the bytes that the socket has sent.
 */
export const watchResponse = (context: Context.Context<never>): (() => boolean) | undefined => {
  const request = Context.getOrUndefined(context, httpRequest)
  if (request === undefined) return undefined
  const progress =
    request.headers?.upgrade === undefined
      ? () => request.response?.headersSent ?? request.source?.socket?.bytesWritten
      : () => request.source?.socket?.bytesWritten ?? Number.NaN
  const before = progress()
  return () => progress() !== before
}

// SQL

const currentTransactionKey = Context.Service<never, Context.Key<never, object>>("effect/sql/CurrentTransactionService")

/** The key of the service of the innermost transaction. See {@link namesTransactions}. */
export const transactionKey = (context: Context.Context<never>): Context.Key<never, object> | undefined =>
  Context.getOrUndefined(context, currentTransactionKey)

/** The compiler of a statement, which all statements of its client pass. It is undefined without the private member. */
export const compilerOf = (statement: object): { compile: (...parts: never) => unknown } | undefined => {
  const compiler = Reflect.get(statement, "compiler")
  return Predicate.isFunction(compiler?.compile) ? compiler : undefined
}

/** The id that the server has given a reserved connection of `@effect/sql-pg`. Without it, no statement is prepared. */
export const processIdOf = (reserved: object): unknown => Object(Reflect.get(reserved, "connection")).processId

const importSql = () => Promise.all([import("effect/sql/SqlClient"), import("effect/reactivity/Reactivity")])

let sqlModules: Awaited<ReturnType<typeof importSql>> | undefined

/** Only the first use waits for the import. */
const withSqlModules = Effect.suspend(() =>
  sqlModules === undefined ? Effect.promise(async () => (sqlModules = await importSql())) : Effect.succeed(sqlModules)
)

/**
 * Has an effect run after the commit of the transaction that the caller's context has under `key`. The caller may lack
 * the SQL client, but all clients with one key share their callbacks, so a client without a database is made. If the
 * transaction has ended, the effect runs at once.
 */
export const afterCommit = (key: string, effect: Effect.Effect<void>): Effect.Effect<void> =>
  withSqlModules.pipe(
    Effect.flatMap(([SqlClient, Reactivity]) => {
      // The cast is safe, because this client compiles and sends no statement.
      const options = { transactionService: Context.Service(key), spanAttributes: [], compiler: {} } as never
      return Effect.provideServiceEffect(SqlClient.make(options), Reactivity.Reactivity, Reactivity.make)
    }),
    Effect.flatMap((client) => client.afterCommit(effect)),
    Effect.catchDefect(() => effect)
  )

/** Whether a transaction or savepoint has not ended. It is false until {@link afterCommit} has loaded Effect's SQL. */
export const isOpen = (transaction: object): boolean => {
  // The cast is safe, because the function only looks the object up, and reads its first member.
  const connection = sqlModules?.[0].activeTransactionConnection?.(transaction as readonly [unknown, number])
  return Exit.isExit(connection) && Exit.isSuccess(connection)
}

let isKeyProven = false

/**
 * Whether Effect is known to put a {@link transactionKey} into the context of every transaction, so that a context
 * without that key has no transaction. It is false until {@link proveTransactionKey} has shown that.
 */
export const namesTransactions = (): boolean => isKeyProven

/**
 * Runs a transaction without a database, to check that `transactionKey` finds it. Effect's SQL module is unstable, so
 * it is not among the imports above: a program that uses no SQL must start without it.
 */
const testTransactionKey = async (): Promise<boolean> => {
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

export const proveTransactionKey = async (): Promise<boolean> => {
  isKeyProven = await testTransactionKey()
  return isKeyProven
}
