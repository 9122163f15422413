/**
 * Finds out who made each request in a resolver's batch. Effect runs a batch with the context of the first caller, and
 * each other caller's context is only in its `Request.Entry`. But the cache must serve each caller by its own
 * **namespace** (its tenant's keys) and transaction, and pass tags on to its own **loads**: the computations of cached
 * values that it runs inside. Say that the tenants A and B each request user 7. Run as A, the batch would give B the
 * entry of A. So `splitting` runs each tenant's requests apart.
 */
import * as Arr from "effect/Array"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import * as Tracer from "effect/Tracer"
import * as DriverTransactions from "../cache/context/DriverTransactions.ts"
import * as Frames from "../cache/context/Frames.ts"
import * as Namespaces from "../cache/context/Namespaces.ts"
import * as Owners from "../cache/context/Owners.ts"
import * as Watched from "../cache/context/Watched.ts"
import * as Caller from "../cache/lookup/Caller.ts"
import * as EnclosingLoads from "../cache/tags/EnclosingLoads.ts"
import * as CallerIdentity from "../core/runtime/CallerIdentity.ts"

/**
 * What stores know of a request's caller. `transaction` is one of Effect's `SqlClient` or of `Transactions`.
 * `driverTransaction` is one on a wrapped driver, such as a `BEGIN` on `pg`: the caller may be in it, and surely is if
 * `isInside`. `changes` are the calls of `invalidating`, the user's wrapper for a write, that the caller is in.
 */
export interface Requester
  extends Pick<Caller.Caller, "changes" | "driverTransaction" | "isInside" | "loads" | "namespace" | "transaction"> {
  /** The caller's `loads` in the form that a fiber inherits. What another fiber reads in it counts as read by them. */
  readonly frame: Frames.Frame | undefined
  /** True if the caller is not `isInside`, but may still be in a driver's transaction that has written. */
  readonly isUnsure: boolean
  /** A batch runs in one fiber, so requests may share one only if this text is equal. */
  readonly role: string
}

// `owner` is the tenant. A namespace `mayBeLost` if the process has tenants, but the caller has none and has not opted
// out, as after a `runPromise`. `auditing` is set inside an audit, which runs a load again to check a cached value.
const roleOf = ({ auditing, isInside, namespace }: Caller.Caller): string =>
  `${namespace.owner}:${Namespaces.mayBeLost(namespace)}:${isInside}:${CallerIdentity.nameOf(auditing)}`

const ofFiber = (fiber: Fiber.Fiber<unknown, unknown>): Requester => {
  const caller = Caller.of(fiber)
  const { changes, driverTransaction, isInside, loads, namespace, transaction } = caller
  return {
    changes,
    driverTransaction,
    isInside,
    loads,
    namespace,
    transaction,
    isUnsure: !isInside && Caller.mayMissWrite(caller, undefined),
    frame: EnclosingLoads.frameOf(fiber),
    role: roleOf(caller)
  }
}

const known = new WeakMap<object, Requester>()

/** The result of the first call is cached, so a resolver should call this while the caller's fiber still runs. */
export const of = <Req extends Request.Any>(entry: Request.Entry<Req>): Requester => {
  const requester = known.get(entry)
  if (requester !== undefined) return requester
  // This declares that the resolver knows who has made the current fiber's request. Otherwise the fiber might be
  // waiting for any batch, so its load would get the tags of whatever any batch reads, and batches would count as
  // possibly working for its tenant.
  Watched.announceRequest()
  const read = Effect.withFiber((fiber) => Effect.succeed(ofFiber(fiber)))
  // `runSync` would add a scheduler to the context. Effect does so for a batch, so the fiber could pass for one.
  const exit = Effect.runForkWith(entry.context)(read).pollUnsafe()
  if (exit?._tag !== "Success") throw new Error("the fork has not ended")
  known.set(entry, exit.value)
  return exit.value
}

/**
 * A new resolver that splits each batch by namespace and transaction. It leaves `batchKey` as it is, because Effect
 * compares the keys of some resolvers by value and those of others by reference.
 */
export const splitting = <Req extends Request.Any>(
  self: RequestResolver.RequestResolver<Req>
): RequestResolver.RequestResolver<Req> =>
  RequestResolver.makeWith<Req>({
    ...self,
    preCheck: (entry) => {
      // Describes the caller now, while its fiber still runs.
      of(entry)
      return self.preCheck?.(entry) ?? true
    },
    runAll: (entries, key) => {
      const groups = Object.values(Arr.groupBy(entries, groupOf))
      const run = (group: typeof entries) => {
        const open = new Set(group)
        const resolved = asCallers(
          Arr.map(group, (entry) => copyOf(entry, () => open.delete(entry))),
          (own) => self.runAll(own, key)
        )
        // A failure of the whole batch would also end the requests of the other groups.
        return groups.length === 1
          ? resolved
          : Effect.catchCause(resolved, (cause) => Effect.forEach(open, (entry) => Request.failCause(entry, cause)))
      }
      return Effect.forEach(groups, run, { concurrency: "unbounded", discard: true })
    }
  })

/** Whether the caller may work for any tenant (`everybody`), as a resolver without `Resolver.forCallers` may. */
export const isAmbiguous = <Req extends Request.Any>(entry: Request.Entry<Req>): boolean =>
  of(entry).namespace.owner === Owners.everybody

/**
 * The key by which a batch is split: the caller's role, transaction and innermost running `invalidating`. Callers whose
 * tenant is unknown are also grouped by their services.
 */
const groupOf = <Req extends Request.Any>(entry: Request.Entry<Req>): string => {
  const services = isAmbiguous(entry) ? CallerIdentity.ofContext(entry.context) : ""
  const write = CallerIdentity.nameOf(of(entry).changes.findLast(({ isRunning }) => isRunning))
  const { driverTransaction, role, transaction } = of(entry)
  return `${role} ${CallerIdentity.nameOf(transaction?.id ?? driverTransaction)} ${write} ${services}`
}

/** The copy's context names the caller's driver transaction, which the batch's async context may lack. */
const copyOf = <Req extends Request.Any>(entry: Request.Entry<Req>, onComplete: () => void): Request.Entry<Req> => {
  const copy = Request.makeEntry<Req>({
    ...entry,
    context: DriverTransactions.addTo(entry.context, of(entry)),
    completeUnsafe: (exit) => {
      onComplete()
      entry.completeUnsafe(exit)
    }
  })
  known.set(copy, of(entry))
  return copy
}

/** Resolves a group with its first caller's services, in a joined frame, so that all its callers' loads get tags. */
const asCallers = <Req extends Request.Any, E>(
  group: Arr.NonEmptyArray<Request.Entry<Req>>,
  resolve: (entries: typeof group) => Effect.Effect<void, E>
): Effect.Effect<void, E> => {
  const requesters = Arr.map(group, of)
  const frames = [...new Set(requesters.flatMap(({ frame }) => frame ?? []))]
  // A value for all tenants is not shared if its load reads a tenant's entry, unless the load has entered that
  // namespace itself. `namespace.loads` lists such loads, so the group's namespace needs those of every caller.
  const enteredBy = requesters.flatMap(({ namespace }) => namespace.loads)
  const body = Namespaces.within(
    { ...requesters[0].namespace, loads: enteredBy },
    Effect.suspend(() => resolve(group))
  )
  const inLoads = frames.length === 0 ? body : Frames.innermost.locallyWith(body, () => Frames.join(frames))
  return withContext(inLoads, group[0].context)
}

/**
 * Runs a part of a batch with the given context. Of the batch's own context it keeps only the span, since the rest may
 * be another tenant's.
 */
export const withContext = <A, E, R>(
  part: Effect.Effect<A, E, R>,
  context: Context.Context<NoInfer<R>>
): Effect.Effect<A, E> =>
  Effect.updateContext(part, (ofBatch: Context.Context<never>) => {
    const span = Context.getOrUndefined(ofBatch, Tracer.ParentSpan)
    // A load that runs promises is also found through an `AsyncLocalStorage`. Here that has the load of the batch's
    // first caller, who may belong to another part. The flag makes the cache ignore that load.
    const own = EnclosingLoads.hasAsyncStorage() ? Context.add(context, EnclosingLoads.IsPartOfBatch, true) : context
    // `PgCache` keys a result by the services that its load reads, and a `Context.merge` would read them all.
    return span === undefined ? own : Context.add(own, Tracer.ParentSpan, span)
  })
