/**
 * All that this package relies on in Effect beyond its documentation. Where possible, a private value is found by
 * running Effect and watching it, so that its name does not matter. Everything else has a probe, and a safe answer for
 * when the probe fails.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as FiberRef from "effect/FiberRef"
import * as FiberRefs from "effect/FiberRefs"
import * as ParseResult from "effect/ParseResult"
import * as Ref from "effect/Ref"
import * as Request from "effect/Request"
import * as RequestBlock from "effect/RequestBlock"
import * as RequestResolver from "effect/RequestResolver"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import * as Probes from "./Probes.js"

/** The oldest version of Effect that this edition supports. */
export const oldest = "3.17.1"

// Traversals

/**
 * Whether the fiber is inside `Effect.step`, where Effect runs each element of a traversal. Only a private list of the
 * fiber shows that.
 */
const hasSteps = (fiber: object): boolean => "_steps" in fiber && Array.isArray(fiber._steps) && fiber._steps.length > 0

const traverse = <A>(element: Effect.Effect<A>): ReadonlyArray<A> =>
  Effect.runSync(Effect.forEach([1, 2], () => element, { batching: true }))

const showsSteps = /* @__PURE__ */ Probes.once(() => {
  const look = Effect.withFiberRuntime<boolean>((fiber) => Effect.succeed(hasSteps(fiber)))
  return !Effect.runSync(look) && traverse(look).every(Boolean)
})

/**
 * Whether the fiber may be inside a batched traversal, such as `Effect.forEach` with `batching`, where an
 * `Effect.request` suspends it until the batch is sent. If that cannot be detected, the answer is true.
 */
export const mayBeInTraversal = (fiber: object): boolean => !showsSteps() || hasSteps(fiber)

/** Whether a result of `Effect.step` is the effect's final `Exit`, and not a `Blocked` that waits for requests. */
export const hasEnded = <A, E>(step: Exit.Exit<A, E> | Effect.Blocked<A, E>): step is Exit.Exit<A, E> =>
  Exit.isExit(step)

/** The requests that a step waits for, and the rest of its effect. See {@link canTakeRequests}. */
export const partsOf = <A, E>(
  step: Effect.Blocked<A, E>
): { readonly requests: RequestBlock.RequestBlock; readonly rest: Effect.Effect<A, E> } => ({
  requests: step.effect_instruction_i0,
  rest: step.effect_instruction_i1
})

const ask = (resolve: Effect.Effect<void>): Effect.Effect<void> =>
  Effect.request(
    Request.of<Request.Request<void>>()({}),
    RequestResolver.fromEffect((_: Request.Request<void>) => resolve)
  )

/** The first requests that an effect waits for. If {@link partsOf} does not work, this gives none, or throws. */
const requestsOf = (effect: Effect.Effect<void>): ReadonlyArray<unknown> => {
  const step = Effect.runSync(Effect.step(effect))
  if (hasEnded(step)) return []
  const { requests, rest } = partsOf(step)
  if (!Effect.isEffect(rest)) return []
  return RequestBlock.reduce<ReadonlyArray<unknown>>(requests, {
    emptyCase: () => [],
    parCase: (left, right) => [...left, ...right],
    seqCase: (left, right) => [...left, ...right],
    singleCase: (_, { request }) => [request]
  })
}

const showsParts = /* @__PURE__ */ Probes.once(() => requestsOf(ask(Effect.void)).length === 1)

const copiesRequests = /* @__PURE__ */ Probes.once(() => {
  const asked = ask(Effect.void)
  return new Set([...requestsOf(asked), ...requestsOf(asked)]).size === 2
})

/** Whether {@link partsOf} works, and Effect makes a new request object each time that a request's effect runs. */
export const canTakeRequests = (): boolean => showsParts() && copiesRequests()

// Forks

/** The running children of a fiber, which only a private member tells at once. Without that, it gives undefined. */
export const childrenOf = (fiber: object): ReadonlySet<object> | undefined =>
  "_children" in fiber && fiber._children instanceof Set ? fiber._children : undefined

// Batches

/**
 * Runs a trial batch, and returns the `FiberRefs` that its resolver sees. They are empty if Effect does not run the
 * resolver synchronously.
 */
const referencesInBatch = (): FiberRefs.FiberRefs => {
  let references = FiberRefs.empty()
  const note = Effect.map(Effect.getFiberRefs, (found) => {
    references = found
  })
  Effect.runSyncExit(Effect.forEach([1, 2], () => ask(note), { batching: true }))
  return references
}

let ofBatches: ReadonlyArray<unknown> | undefined

/**
 * Whether a `FiberRef` is Effect's own record of a batch, and so says nothing about who a caller is. Effect keeps a
 * batch's requests, and the fiber that owns its forks, in references that it does not export. They are found by
 * comparing the references of two equal batches. If this misses a reference, callers only form smaller batches.
 */
export const isOfBatch = (reference: FiberRef.FiberRef<unknown>): boolean => {
  if (ofBatches === undefined) {
    const [one, other] = [referencesInBatch(), referencesInBatch()]
    const differs = (ref: typeof reference) => FiberRefs.getOrDefault(one, ref) !== FiberRefs.getOrDefault(other, ref)
    ofBatches = [...one.locals.keys()].filter(differs)
  }
  return ofBatches.includes(reference)
}

// Refs

// The cast names the private cell of a `Ref`, which `showsCell` tests.
const inCell = <A>(ref: Ref.Ref<A>): A => (ref as Ref.Ref<A> & { readonly ref: { readonly current: A } }).ref.current

const showsCell = /* @__PURE__ */ Probes.once(() => {
  const ref = Ref.unsafeMake("old")
  Effect.runSync(Ref.set(ref, "new"))
  return inCell(ref) === "new"
})

/** Reads a `Ref` synchronously. Without its private cell, that takes a fiber, which is only slower. */
export const valueOfRef = <A>(ref: Ref.Ref<A>): A => (showsCell() ? inCell(ref) : Effect.runSync(Ref.get(ref)))

// Schemas

/** The options that `Schema.decodeUnknown` passes to the functions of a schema, some of which are private. */
export const parseOptions = (): SchemaAST.ParseOptions => {
  let passed: SchemaAST.ParseOptions = {}
  const noting = Schema.filter<typeof Schema.Unknown>((_, options) => {
    passed = options
    return true
  })
  // A schema without effects is decoded by this call, before its result is run.
  void ParseResult.decodeUnknown(noting(Schema.Unknown))(undefined)
  return passed
}

// SQL

/** The key of `SqlClient.TransactionConnection`, which this package cannot import: `@effect/sql` is optional. */
export const transactionKey = "@effect/sql/SqlClient/TransactionConnection"

/** The keys of `SqlClient.SqlClient` and of `Statement.currentTransformer`, which cannot be imported either. */
export const clientKey = "@effect/sql/SqlClient"
export const transformerKey = "@effect/sql/Statement/currentTransformer"

const unbatched = "the requests of loads in a batched traversal are sent one by one"

/** Runs the probes, and reports each private member of Effect that is missing or behaves differently. */
export const check = async (report: (missing: Probes.Missing) => void): Promise<void> => {
  const lacks = (member: string, consequence: string) => report({ owner: "Effect", member, consequence })
  if (!showsSteps()) {
    lacks(
      "the member _steps of a fiber",
      "each load runs in a fiber of its own, which is slower, and whose end interrupts the fibers that the load has forked"
    )
  }
  if (!showsParts()) lacks("the members effect_instruction_i0 and effect_instruction_i1 of Effect.Blocked", unbatched)
  else if (!copiesRequests()) lacks("the copy that Effect.request makes of a request", unbatched)
}
