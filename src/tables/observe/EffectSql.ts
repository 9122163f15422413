/**
 * Records the statements that a load (a computation of a cached value) sends through Effect's `SqlClient`. It uses
 * three hooks:
 *
 * - A statement transformer in the load's context gives each statement's text and parameters.
 * - A tracer there (`SqlTracer.ts`) gives each statement a span, which ends with its rows or its failure. While that is
 *   open, the fiber's wait is **excused**: known to be for the database.
 * - A patch of the client's compiler sees the statements outside loads too, such as a `SET` that changes a connection.
 *
 * A load that waits for anything unexplained (`onUnseen`) may have read data whose changes nobody reports, so its
 * result is cached only if the user names its rows. That also happens if a hook is replaced or stops working. After a
 * `refuse`, it is never cached. A `Recording` is one load's list of statements. A `Source` stands for a client, and
 * tracks the session state of its connections, on which results may depend.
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
import * as Pool from "../connection/Pool.ts"
import * as ParameterTypes from "../text/ParameterTypes.ts"
import * as Parsed from "../text/Parsed.ts"
import * as Callers from "./Callers.ts"
import * as Outputs from "./Outputs.ts"
import { type Recording, record, Transaction } from "./Recording.ts"
import * as Reserved from "./Reserved.ts"
import * as RowTimes from "./RowTimes.ts"
import { openTransaction, Source } from "./Source.ts"
import { onSpanEnd, tracerAround } from "./SqlTracer.ts"
import * as Waits from "./Waits.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

type Compiled = readonly [text: string, parameters: ReadonlyArray<unknown>]

const { compilers, instruments, sources } = perProcess("Observe/effect", () => ({
  /** Each client's `Source`, by its `transactionService`, which its proxies and `withoutTransforms()` share. */
  sources: new WeakMap<object, Source>(),
  /** The compilers that have a hook, each with whether it tracks session changes too. */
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

/** Notes a statement's session changes, such as a `SET`. The client hides which connection gets them. */
const trackSession = (source: Source, compiled: Compiled): void => {
  const anyConnection = source
  const steps = Parsed.stepsOf(compiled[0])
  // A plain `BEGIN` leaves a pooled connection inside a transaction, which counts as a change until that ends.
  for (const { control } of steps) {
    if (control === "begin") source.change(anyConnection, openTransaction)
    else if (control !== undefined) source.undo(anyConnection, openTransaction)
  }
  source.follow(steps, compiled[1], anyConnection)
}

/**
 * Patches a client's compiler to see all its statements, and says whether that works. A transformer would see only the
 * statements of loads, and one for the whole program could displace the user's. A later call can turn `tracksSessions`
 * on, but never off.
 */
const patchCompiler = (statement: object, sql: SqlClient.SqlClient, source: Source, tracksSessions = true): boolean => {
  const compiler = EffectInternals.compilerOf(statement)
  if (compiler === undefined) return false
  if (compilers.get(compiler) === true) return true
  const isPatched = compilers.has(compiler)
  compilers.set(compiler, tracksSessions)
  // `sql.reserve` hands out a single connection, whose state is followed separately until it is released.
  if (tracksSessions) Reflect.set(sql, "reserve", Reserved.followed(sql.reserve, source))
  if (isPatched) return true
  const { compile } = compiler
  compiler.compile = function (this: unknown, ...parts: ReadonlyArray<unknown>) {
    const compiled: Compiled = Reflect.apply(compile, this, parts)
    // The compiler calls itself with a third argument for a part of a statement.
    if (parts.length < 3 && !compiling.isObserved) onUninstrumented(compiled, sql, source)
    if (compilers.get(compiler) === true) trackSession(source, compiled)
    return compiled
  }
  return true
}

/**
 * Watches a client before any load has used it. The state of a single connection does not matter until then, since its
 * statements and their `EXPLAIN`s then run in the same session. A client without `poolStats`, as PGlite's, has no pool.
 */
export const follow = (sql: SqlClient.SqlClient): Effect.Effect<void> =>
  Effect.map(Pool.hasOneConnection(sql), (isOnly) => {
    const hasSeveralConnections = "poolStats" in sql && !isOnly
    patchCompiler(sql.unsafe(""), sql, sourceOf(sql), hasSeveralConnections)
  })

interface Latest {
  readonly transaction: Transaction
  /** The client's `[connection, depth]` outside any savepoint, once seen. Each transaction has a new such array. */
  level: object | undefined
}

const transactions = new WeakMap<object, Latest>()

/**
 * Whether a fiber at this level is still in the latest transaction. The same outermost level proves that. Inside a
 * savepoint, or before that level is seen, it is assumed while one of the transaction's owners still runs.
 */
const isStillIn = (latest: Latest, level: object, depth: number): boolean =>
  depth === 0 && latest.level !== undefined
    ? latest.level === level
    : latest.transaction.owners.some(({ isOpen }) => isOpen)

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
  let latest = transactions.get(connection)
  if (latest === undefined || !isStillIn(latest, level, depth)) {
    latest = { level: undefined, transaction: new Transaction(ownersAmong(recordings)) }
    transactions.set(connection, latest)
  }
  if (depth === 0) latest.level = level
  latest.transaction.hasSavepoint ||= depth > 0
  return latest.transaction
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
  // Without the patch, session changes go unnoticed. Naming the rows does not make up for that.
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

const transformerAround =
  (outer: Statement.Transformer): Statement.Transformer =>
  (given, ...rest) =>
    Effect.flatMap(outer(given, ...rest), (statement) => observed(statement, ...rest))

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
