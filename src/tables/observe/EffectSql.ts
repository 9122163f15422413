/**
 * Records the statements that a load (a computation of a cached value) sends through Effect's `SqlClient`. It uses
 * three hooks:
 *
 * - A statement transformer in the load's context gives each statement's text and parameters.
 * - A tracer there sees the spans: a statement's span ends with its rows or its failure, and others cover `BEGIN` and
 *   `COMMIT`. While one is open, the fiber's wait is **excused**: known to be for the database (see `Waits.ts`).
 * - A patch of the client's compiler sees the statements outside loads too, such as a `SET` that changes a connection.
 *
 * A load that waits for anything unexplained may have read data whose changes nobody reports, so its result is not
 * cached. That also happens if a hook is replaced or stops working. A `Recording` is one load's list of statements. A
 * `Source` stands for a client, and tracks the session state of its connections, on which results may depend.
 *
 * A recording has two ways to hear of a problem, each with a code for the warning. `onUnseen` notes such an unexplained
 * wait, and `refuse` gives any other reason not to cache the result. `Parsed.stepsOf` splits a text into its statements
 * (**steps**), and a step with a `control` begins or ends a transaction.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as References from "effect/References"
import type * as SqlClient from "effect/sql/SqlClient"
import * as Statement from "effect/sql/Statement"
import * as Tracer from "effect/Tracer"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import { perProcess } from "../../core/model/perProcess.ts"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import * as Pool from "../connection/Pool.ts"
import * as ParameterTypes from "../text/ParameterTypes.ts"
import * as Parsed from "../text/Parsed.ts"
import * as Callers from "./Callers.ts"
import * as Outputs from "./Outputs.ts"
import * as Readers from "./Readers.ts"
import { type Recording, record, Transaction } from "./Recording.ts"
import * as Reserved from "./Reserved.ts"
import * as RowTimes from "./RowTimes.ts"
import { openTransaction, Source } from "./Source.ts"
import * as Waits from "./Waits.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

type Compiled = readonly [text: string, parameters: ReadonlyArray<unknown>]

const { compilers, instruments, sources } = perProcess("Observe/effect", () => ({
  /** Each client's `Source`, by its `transactionService`, which its proxies and `withoutTransforms()` share. */
  sources: new WeakMap<object, Source>(),
  /** The compilers that have a hook, each with whether it follows the state of the connections. */
  compilers: new WeakMap<object, boolean>(),
  /** The tracers and transformers of this module, each with the one that it wraps. */
  instruments: new WeakMap<object, object | undefined>()
}))

/** Whether {@link observed} is recording the running compilation, so that the compiler's patch must not do it again. */
const compiling = perProcess("Observe/compiling", () => ({ isObserved: false }))

const sourceOf = (sql: SqlClient.SqlClient): Source =>
  sources.getOrInsertComputed(
    sql.transactionService,
    // Only the client of `@effect/sql-pg` has `poolStats`, and sends the types of parameters (0 is no type). `false`:
    // this is a client of Effect, and not a driver such as `pg` that the user has wrapped.
    () => new Source(Pool.ofClient(sql), "poolStats" in sql ? ParameterTypes.ofEffectSql : () => 0, false)
  )

/**
 * Records a statement that a load sends without the transformer and tracer of its context, as by `runPromise`. Nothing
 * tells of its end or its failure, so the result is not cached.
 */
const onUninstrumented = ([text, parameters]: Compiled, sql: SqlClient.SqlClient, source: Source): void => {
  const [fiber, recordings] = [Fiber.getCurrent(), Callers.recordings()]
  if (fiber === undefined || recordings.length === 0) return
  if (instruments.has(Object(fiber.getRef(Statement.CurrentTransformer)))) return
  record(recordings, source, { transaction: transactionOf(sql, fiber, recordings) }, Parsed.stepsOf(text), parameters)
  for (const recording of recordings) recording.onUnseen("unseen/runtime")
}

/**
 * Patches a client's compiler to see all its statements, and says whether that works. A transformer would see only the
 * statements of loads, and one for the whole program could displace the user's. With `followsState`, it also tracks
 * session changes. The client does not tell which connection gets one, so the `source` stands for them all.
 */
const patchCompiler = (statement: object, sql: SqlClient.SqlClient, source: Source, followsState = true): boolean => {
  const compiler = EffectInternals.compilerOf(statement)
  if (compiler === undefined) return false
  const before = compilers.get(compiler)
  if (before === true) return true
  compilers.set(compiler, followsState)
  // `sql.reserve` hands out a single connection, whose state is followed separately until it is released.
  if (followsState) Reflect.set(sql, "reserve", Reserved.followed(sql.reserve, source))
  if (before !== undefined) return true
  const { compile } = compiler
  compiler.compile = function (this: unknown, ...parts: ReadonlyArray<unknown>) {
    const compiled: Compiled = Reflect.apply(compile, this, parts)
    // The compiler calls itself with a third argument for a part of a statement.
    if (parts.length < 3 && !compiling.isObserved) onUninstrumented(compiled, sql, source)
    if (compilers.get(compiler) !== true) return compiled
    // A plain `BEGIN` leaves a pooled connection inside a transaction, which counts as a change of session state until
    // the transaction ends. `follow` notes the other changes, such as a `SET`. `source` is passed as the connection.
    const steps = Parsed.stepsOf(compiled[0])
    for (const { control } of steps) {
      if (control === "begin") source.change(source, openTransaction)
      else if (control !== undefined) source.undo(source, openTransaction)
    }
    source.follow(steps, compiled[1], source)
    return compiled
  }
  return true
}

/**
 * Watches a client before any load has used it. The state of a single connection does not matter until then, since its
 * statements and their `EXPLAIN`s then run in the same session.
 */
export const follow = (sql: SqlClient.SqlClient): Effect.Effect<void> =>
  Effect.map(
    Pool.hasOneConnection(sql),
    (isOnly) => void patchCompiler(sql.unsafe(""), sql, sourceOf(sql), "poolStats" in sql && !isOnly)
  )

/** Each connection's transaction. `level` is the client's `[connection, depth]` of its outermost level, once seen. */
const transactions = new WeakMap<object, { level: object | undefined; readonly transaction: Transaction }>()

/**
 * The `withTransaction` that a fiber is in, if any. Its **owners** are the loads that have begun it. To any other load,
 * its rows may be uncommitted or old, so that load's result is not cached.
 */
const transactionOf = (sql: SqlClient.SqlClient, fiber: AnyFiber, recordings: ReadonlyArray<Recording>) => {
  const levelIn = (context = Context.empty()) => Context.getOrUndefined(context, sql.transactionService)
  const level = levelIn(fiber.context)
  if (level === undefined) return undefined
  const [connection, depth] = level
  // A load that began outside any transaction has begun this one. Otherwise an enclosing load may have.
  const ownersAmong = (all: ReadonlyArray<Recording>): ReadonlyArray<Recording> =>
    all.flatMap((one) => (levelIn(one.context) === undefined ? one : ownersAmong(one.outer)))
  let known = transactions.get(connection)
  // The connection may have begun another transaction since its entry was made. The same outermost `level` proves that
  // it has not. Inside a savepoint, or before that level is seen, the entry counts while one of its owners still runs.
  const isKnown =
    depth === 0 && known?.level !== undefined
      ? known.level === level
      : known?.transaction.owners.some(({ isOpen }) => isOpen)
  if (known === undefined || isKnown !== true) {
    known = { level: undefined, transaction: new Transaction(ownersAmong(recordings)) }
    transactions.set(connection, known)
  }
  if (depth === 0) known.level = level
  known.transaction.hasSavepoint ||= depth > 0
  return known.transaction
}

/** Calls `onEnd` when a span ends. */
const onSpanEnd = (span: Tracer.Span, onEnd: (exit: Exit.Exit<unknown, unknown>) => void): void => {
  const { end } = span
  span.end = shortLived((time, exit) => {
    onEnd(exit)
    end.call(span, time, exit)
  })
}

/** Records a statement for its loads, and follows its span to learn of its end and its rows. */
const onCompiled = (
  [text, parameters]: Compiled,
  sql: SqlClient.SqlClient,
  source: Source,
  fiber: AnyFiber,
  span: Tracer.Span,
  recordings: ReadonlyArray<Recording>
): void => {
  const slot = { transaction: transactionOf(sql, fiber, recordings) }
  const all = record(recordings, source, slot, Parsed.stepsOf(text), parameters)
  // A span that has ended already, as where tracing is off, cannot tell when the statement ends.
  if (span.status._tag !== "Started") return
  const endWait = Waits.excuse(fiber)
  for (const recording of recordings) recording.unanswered++
  onSpanEnd(span, (exit) => {
    endWait()
    const method = String(span.attributes.get("effect.sql.method"))
    for (const recording of recordings) {
      // The span of a stream also covers whatever its consumer waits for.
      if (!/^execute(?!Stream)/.test(method)) recording.onUnseen("unseen/stream")
      recording.onAnswer(Exit.isFailure(exit))
    }
    // Keeps the rows' timestamps, such as an `expires_at`, at which a cached result may have to end. A text with
    // several statements gives a list of results.
    if (Exit.isSuccess(exit)) RowTimes.record(recordings, all, exit.value, all.length > 1)
    // Copies the columns of a single statement's result, since a join column's values tell which joined rows were read.
    // With the user's own type parsers, those may not be the values that the server has sent.
    const [sent, other] = all
    const hasOwnParsers = Object(sql).config?.types !== undefined
    if (sent !== undefined && other === undefined && Exit.isSuccess(exit) && method !== "executeBatch")
      sent.output = Outputs.of(exit.value, () => !hasOwnParsers)
  })
}

const observed: Statement.Transformer = (statement, constructor, fiber, span) => {
  const recordings = Callers.recordingsOf(EnclosingLoads.of(fiber))
  // A client passes itself as the constructor. A statement without a client is not seen.
  const sql = constructor as SqlClient.SqlClient
  if (recordings.length === 0 || sql.transactionService === undefined) return Effect.succeed(statement)
  if (sql.onDialectOrElse({ pg: () => false, orElse: () => true })) {
    for (const recording of recordings) recording.refuse("elsewhere/dialect")
    return Effect.succeed(statement)
  }
  const source = sourceOf(sql)
  // Without the patch, session changes go unnoticed. Even the option `reads` does not make up for that.
  if (!patchCompiler(statement, sql, source))
    for (const recording of recordings) recording.refuse("unseen/hook", "the SQL client of Effect")
  const compile = (withoutTransform?: boolean) => {
    compiling.isObserved = true
    try {
      const compiled = statement.compile(withoutTransform)
      onCompiled(compiled, sql, source, fiber, span, recordings)
      return compiled
    } finally {
      compiling.isObserved = false
    }
  }
  // An object with the statement as its prototype would get a hidden class of its own, and slow down all statements.
  return Effect.succeed(Object.assign(Object.create(Object.getPrototypeOf(statement)), statement, { compile }))
}

instruments.set(observed, undefined)

/** A transformer of the user's runs first. */
const transformerAround =
  (outer: Statement.Transformer): Statement.Transformer =>
  (given, ...rest) =>
    Effect.flatMap(outer(given, ...rest), (statement) => observed(statement, ...rest))

/** For the span of each transaction, the function that ends its wait for a connection. */
const connectionWaits = new WeakMap<object, () => void>()

/**
 * Excuses the waits that no transformer sees: that for a transaction's connection, which ends with the span of `BEGIN`,
 * and those for `BEGIN`, `COMMIT` and the like. The rest of the transaction's span is the user's code.
 */
const onSpan = (span: Tracer.Span, fiber: AnyFiber): void => {
  if (span.name === "sql.transaction") {
    const endWait = Waits.excuse(fiber)
    connectionWaits.set(span, endWait)
    onSpanEnd(span, endWait)
  } else if (span.kind === "client" && /^(?:BEGIN|COMMIT|ROLLBACK|SAVEPOINT|RELEASE)\b/.test(span.name)) {
    const endConnectionWait = span.parent._tag === "Some" ? connectionWaits.get(span.parent.value) : undefined
    if (endConnectionWait === undefined) return
    onSpanEnd(span, Waits.excuse(fiber))
    endConnectionWait()
  }
}

const evaluate = "~effect/Effect/evaluate"

type AroundStep = NonNullable<Tracer.Tracer["context"]>

/** A fiber's step that a tracer runs. Inside it, reads of an `AsyncLocalStorage` are the program's again. */
class TracedStep<X> {
  readonly #step: { [evaluate](fiber: AnyFiber): X }
  readonly #fiber: AnyFiber

  constructor(step: { [evaluate](fiber: AnyFiber): X }, fiber: AnyFiber) {
    this.#step = step
    this.#fiber = fiber
  }

  [evaluate](): X {
    const before = Readers.setTracing(false)
    try {
      return this.#step[evaluate](this.#fiber)
    } finally {
      Readers.setTracing(before)
    }
  }
}

/**
 * A load that reads an `AsyncLocalStorage` may have a result that is wrong for other callers. But a tracer reads its
 * own storage around each step of a fiber, which affects no result. This marks those reads as the tracer's, since
 * telling them by the call stack would be too slow.
 */
const contextAround =
  (context: AroundStep): AroundStep =>
  (step, fiber) => {
    const before = Readers.setTracing(true)
    try {
      return context(new TracedStep(step, fiber), fiber)
    } finally {
      Readers.setTracing(before)
    }
  }

const tracerAround = (outer: Tracer.Tracer): Tracer.Tracer => ({
  // Nobody receives the spans of Effect's default tracer. `isSilent` tells `Fibers.ts` that this wrapper is no better.
  ...(outer === Tracer.nativeTracer && { isSilent: true }),
  ...(outer.context && { context: contextAround(outer.context.bind(outer)) }),
  span: (options) => {
    const [span, fiber] = [outer.span(options), Fiber.getCurrent()]
    if (fiber !== undefined) onSpan(span, fiber)
    return span
  }
})

const wrappers = new WeakMap<object, object>()

const wrapped = <A extends object>(outer: A, wrap: (outer: A) => A): A => {
  if (instruments.has(outer)) return outer
  // Each wrapper has the type of what it wraps.
  const made = wrappers.getOrInsertComputed(outer, () => wrap(outer)) as A
  instruments.set(made, outer)
  return made
}

/** The user's own transformer, without this module's wrapper. It is undefined if the user has none. */
export const userTransformerOf = (transformer: unknown): unknown =>
  transformer === observed ? undefined : (instruments.get(Object(transformer)) ?? transformer)

/** A context in which the statements are observed. Where tracing is off, nobody else hears of their spans. */
export const instrumented = <R>(context: Context.Context<R>): Context.Context<R> => {
  const [outer, isTraced] = [
    Context.get(context, Statement.CurrentTransformer),
    Context.get(context, References.TracerEnabled)
  ]
  const tracer = wrapped(isTraced ? Context.get(context, Tracer.Tracer) : Tracer.nativeTracer, tracerAround)
  const transformer = outer === undefined ? observed : wrapped(outer, transformerAround)
  const traced = isTraced ? context : Context.add(context, References.TracerEnabled, true)
  return Context.add(Context.add(traced, Tracer.Tracer, tracer), Statement.CurrentTransformer, transformer)
}
