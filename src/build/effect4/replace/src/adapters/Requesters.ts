/**
 * The callers of a resolver. Only Effect 4 needs this: it runs a batch with the context of the first caller, and shows the
 * other callers only in the entries of their requests.
 */
import * as Arr from "effect/Array"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import * as Tracer from "effect/Tracer"
import * as Frames from "../cache/flight/Frames.js"
import * as Namespaces from "../cache/namespaces/Namespaces.js"
import * as Owners from "../cache/namespaces/Owners.js"
import * as Enclosing from "../cache/tags/Enclosing.js"
import * as Transaction from "../cache/transactions/Transaction.js"
import * as Callers from "../runtime/Callers.js"
import * as EffectInternals from "../runtime/EffectInternals.js"
import * as ResolverBatch from "./ResolverBatch.js"

/** What stores know of the caller that has made a request. */
export interface Requester {
  readonly namespace: Namespaces.Namespace
  readonly frame: Frames.Frame | undefined
  readonly loads: Enclosing.Loads
  /** See `ResolverBatch.roleOf`. */
  readonly role: string
}

const ofFiber = (fiber: Fiber.Fiber<unknown, unknown>): Requester => ({
  namespace: Namespaces.ofReader(fiber),
  frame: Frames.innermost.of(fiber),
  loads: Enclosing.of(fiber),
  role: ResolverBatch.roleOf(fiber)
})

const known = /* @__PURE__ */ new WeakMap<object, Requester>()

/** The caller of a request. The first answer is kept, so a resolver should ask while the caller's fiber still runs. */
export const of = <Req extends Request.Any>(entry: Request.Entry<Req>): Requester => {
  const requester = known.get(entry)
  if (requester !== undefined) return requester
  const read = Effect.withFiber((fiber) => Effect.succeed(ofFiber(fiber)))
  // `runSync` would add a scheduler to the context, which hides a resolver.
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
      of(entry)
      return self.preCheck?.(entry) ?? true
    },
    runAll: (entries, key) =>
      Effect.forEach(
        Object.values(Arr.groupBy(entries, groupOf)),
        (group) => runGroup(group, (own) => self.runAll(own, key)),
        { concurrency: "unbounded", discard: true }
      )
  })

/** Whether the caller may work for several tenants, as an unwrapped resolver does. */
export const isAmbiguous = <Req extends Request.Any>(entry: Request.Entry<Req>): boolean =>
  of(entry).namespace.owner === Owners.everybody

/** What the requests of one group have in common. Callers whose tenant is unknown must have the same services. */
const groupOf = <Req extends Request.Any>(entry: Request.Entry<Req>): string => {
  const services = isAmbiguous(entry) ? Callers.ofContext(entry.context) : ""
  return `${of(entry).role} ${Callers.nameOf(Transaction.of(entry.context)?.id)} ${services}`
}

/** Resolves requests with the services of their first caller, as part of all their loads. A failure stays in the group. */
const runGroup = <Req extends Request.Any>(
  group: Arr.NonEmptyArray<Request.Entry<Req>>,
  resolve: (entries: Arr.NonEmptyArray<Request.Entry<Req>>) => Effect.Effect<void, Request.Error<Req>>
): Effect.Effect<void> => {
  const open = new Set(group)
  const entries = Arr.map(group, (entry) => {
    const copy = Request.makeEntry<Req>({
      ...entry,
      // A body may provide this context to itself, and must not be taken for an unwrapped resolver then.
      context: EffectInternals.withoutResolverMark(entry.context),
      completeUnsafe: (exit) => {
        open.delete(entry)
        entry.completeUnsafe(exit)
      }
    })
    known.set(copy, of(entry))
    return copy
  })
  const requesters = Arr.map(group, of)
  const frames = [...new Set(requesters.flatMap(({ frame }) => frame ?? []))]
  const { owner } = requesters[0].namespace
  const body = Namespaces.within(
    { owner, loads: requesters.flatMap(({ namespace }) => namespace.loads) },
    Effect.suspend(() => resolve(entries))
  )
  return (frames.length === 0 ? body : Frames.innermost.locallyWith(body, () => Frames.join(frames))).pipe(
    // Of the batch's own context only the span is kept, since the rest may be another tenant's.
    Effect.updateContext((ofBatch: Context.Context<never>) =>
      Context.merge(entries[0].context, Context.pick(Tracer.ParentSpan)(ofBatch))
    ),
    Effect.catchCause((cause) =>
      Effect.sync(() => {
        // The types are equal, but the compiler cannot see that for a generic request.
        for (const entry of open) entry.completeUnsafe(Exit.failCause(cause) as never)
      })
    )
  )
}
