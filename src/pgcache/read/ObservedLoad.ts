/**
 * Runs a **load**, one run of a cached query's function, while its statements, waits and services are recorded, and
 * decides whether its result may be stored. **A function that depends only on its key and on its statements' results
 * gives the same value for as long as those statements' rows are unchanged.** So the services that it has read join its
 * key, the rows of its statements join its tags, and anything else is a **refusal**: a reason not to store it.
 *
 * Suppose that a load reads the service `Tenant`, and sends `select * from todos where org = 7`. {@link checkResult}
 * finds no refusal, the statement's plan gives the tag `todos/org=7`, and {@link addDerivedRows} adds that to the load.
 * Had it also waited for a `fetch`, it would be refused as `unseen`.
 *
 * A load that is not stored passes its recording to the loads around it (`outer`: those of the queries that have called
 * it). They may still be stored, as they may have a `ttl` or `reads` that it lacks, or own its transaction.
 * `load.keepPrivate` therefore refuses only this load, whereas `load.refuse` also refuses those around it.
 *
 * `query.hasReads`, `hasTtl` and `hasArgs` say whether the query has those options. With `reads`, the user declares its
 * rows. `load.spy` records the services that it reads. `load.position` is the point in PostgreSQL's log of changes on
 * which it relies, and is missing in an outage. To **derive** rows is to find them from the statements' `EXPLAIN`
 * plans.
 */

import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { Framed } from "../../cache/context/Frames.ts"
import * as Watched from "../../cache/context/Watched.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import * as EventLoop from "../../core/runtime/EventLoop.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import type { Rows } from "../../tables/declare/DeclaredTable.ts"
import type { Derived } from "../../tables/derive/Derive.ts"
import * as Callers from "../../tables/observe/Callers.ts"
import * as Observe from "../../tables/observe/Observe.ts"
import { Recording, type Unseen } from "../../tables/observe/Recording.ts"
import * as Waits from "../../tables/observe/Waits.ts"
import * as TimeCasts from "../../tables/plan/TimeCasts.ts"
import * as Refusal from "../../tables/Refusal.ts"
import * as Parsed from "../../tables/text/Parsed.ts"
import { withoutComments } from "../../tables/text/Tokens.ts"
import { type Log, tagsOf } from "../log/Log.ts"
import * as Deadlines from "./Deadlines.ts"
import type { Call } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"
import * as Spies from "./Spy.ts"
import * as StoreReads from "./StoreReads.ts"
import * as Values from "./Values.ts"

/** A load begins in a tick of its own, since Prisma merges the calls of one tick into one statement, across callers. */
const ownTick = Effect.callback<void>((resume) => EventLoop.afterInput(() => resume(Effect.void)))

const unwrappedPoolWarning =
  "GhostDB PgCache: a query has shown no statement, so only its reads say when it ends; if it asks pg, postgres.js or PGlite, wrap the pool in PgCache.driver, which protects you from a wrong reads, a load from a replica, and a transaction's uncommitted rows"

/** Hands what a load has done to the loads around it. Its own tags then lack those rows (`isPartial`). */
const passRecordingOut = <A, E, R>({ outer, query }: Call<A, E, R>, load: Load, recording: Recording): void => {
  load.isPartial = recording.statements.length > 0 || recording.readsClock
  for (const other of outer) {
    if (other.recording?.isOpen !== true) continue
    for (const sent of recording.statements) other.recording.statements.push(sent)
    for (const table of load.tables) other.tables.add(table)
    other.recording.clockReads += recording.clockReads
    if (!query.hasReads) other.recording.unseen ??= recording.unseen
    if (other.spy !== undefined) other.spy.readsRandom ||= load.spy?.readsRandom === true
  }
}

/** The refusal for an unobserved wait. It quotes a statement only up to its first literal, which may be personal. */
const refusalOfWait = ({ after, kind }: Unseen, hasShownStatement: boolean): Refusal.Refusal => {
  if (kind === "unseen/promise" && !hasShownStatement) return Refusal.make("unseen/pool")
  const start =
    after &&
    withoutComments(after)
      .split(/['$]|\b\d/, 1)[0]
      ?.replace(/\s+/g, " ")
      .trim()
      .slice(0, 80)
  return Refusal.make(kind, start === undefined ? "before its first statement" : `after its statement "${start} …"`)
}

const refusalOfTime = ({ ignored, time }: Derived): Refusal.Refusal | undefined => {
  if (time !== undefined) return Refusal.make(time === TimeCasts.stored ? "time/stored" : "time", time)
  return ignored === undefined ? undefined : Refusal.make("time/ignored", ignored)
}

/**
 * Whether an async function has returned without a statement and without any input, as for an empty list of ids. PGlite
 * answers without input too, so that counts only if the program is known to have wrapped a driver.
 */
const returnsAtOnce = <A, E, R>(
  { tally }: Call<A, E, R>,
  { hasAwaitedInput, statements, unseen }: Recording
): boolean =>
  unseen?.kind === "unseen/promise" &&
  statements.length === 0 &&
  !hasAwaitedInput &&
  (Callers.hasWrappedDrivers() || tally.hasShownStatement)

/** A refusal that concerns this load alone, since the `ttl` or `reads` of an outer query may excuse it. */
const ownRefusalOf = <A, E, R>(
  call: Call<A, E, R>,
  { spy, tags }: Load,
  recording: Recording
): Refusal.Refusal | undefined => {
  const { query, tally } = call
  if (tags.size === 0 && returnsAtOnce(call, recording)) return Refusal.make("no_statement")
  if (recording.readsClock && !query.hasTtl) return Refusal.make("time", "Effect's clock")
  if (recording.unseen !== undefined && !query.hasReads)
    return refusalOfWait(recording.unseen, tally.hasShownStatement || recording.statements.length > 0)
  return spy?.readsRandom ? Refusal.make("random") : undefined
}

/** Adds the rows that the statements have read to the load's tags, or refuses the load. It may give a warning. */
const addDerivedRows = <A, E, R>(
  call: Call<A, E, R>,
  load: Load,
  recording: Recording,
  derived: Derived
): Effect.Effect<void> | undefined => {
  const { cache, query } = call
  const { definitions, lookups, readsSettings, refusal } = derived
  const time = refusalOfTime(derived)
  cache.auditor?.onRowsDerived(load, derived)
  // `tally` has the query's statistics. `narrowed` reports there which writes invalidate the query's entries.
  if (refusal === undefined) call.tally.narrowed.add(derived)
  // The rows of the option `reads` are expired by any change. So a derived tag that is limited to some columns (a row
  // set's own `reads`) or by further filters (`also`) would only repeat their tags, and those limits are dropped.
  const rows = query.hasReads
    ? derived.rows.map((some) => ({ ...some, also: undefined, reads: undefined }))
    : derived.rows
  // The statement of a resolver's batch also reads other callers' rows. If `reads` names this load's own, the rest
  // would cost hits. A tag with `=` names particular rows, as in `todos/org=7`, and not a whole table.
  const isDeclared = (some: Rows) =>
    cache.log &&
    load.tables.has(some.table) &&
    tagsOf(cache.log, some)?.some((tag) => tag.includes("=") && load.tags.has(tag))
  // `follow` makes the result depend on some rows, and `join` on the joined rows that only a further query would find.
  // `definitions` are the tags of schema objects, such as views.
  for (const some of query.hasReads && recording.hasBatch ? rows.filter((some) => !isDeclared(some)) : rows)
    load.follow(some)
  for (const lookup of lookups) load.join(lookup)
  for (const tag of definitions) load.tags.add(tag)
  // A `source` is the pool that ran a statement. A change of its session, as by `SET`, may concern the result.
  for (const { since, source } of recording.statements) {
    const change = source.refusalOf(derived.names, since, readsSettings)
    if (change !== undefined) load.refuse(change)
  }
  // `unmigrated`: the database lacks the function that finds a statement's rows. The declared `reads` then suffice.
  const isExcused = refusal?.reason === "unmigrated" && query.hasReads
  if (refusal !== undefined && !isExcused) load.refuse(refusal)
  // A value that changes with time passes its expiry on to the values that are made of it.
  load.isTimed ||= time !== undefined
  if (time !== undefined && !query.hasTtl) {
    load.keepPrivate(time)
    passRecordingOut(call, load, recording)
  } else if (load.tags.size === 0) load.keepPrivate(Refusal.make("no_statement"))
  // From now on the pools are watched, since the entry holds only while they would give the same answer.
  if (!load.isPrivate) for (const { source } of recording.statements) cache.sources?.use(source, readsSettings)
  return isExcused
    ? warnOnce(cache.context, `GhostDB PgCache: only reads say when a query ends, because ${refusal.message}`)
    : undefined
}

/** Applies the refusals that show when the function has ended, and says whether its rows are worth deriving. */
const checkResult = <A, E, R>(
  call: Call<A, E, R>,
  load: Load,
  recording: Recording,
  exit: Exit.Exit<A, E>
): boolean => {
  const hasFailed = Exit.isFailure(exit)
  const { query } = call
  const { refusal, statements } = recording
  // The name of a service whose data has changed since the load read it, if there is one.
  const changed = load.spy?.end()
  // The key includes the services that the query reads, so it is computed again from the services as they are now.
  call.refreshKey()
  if (changed !== undefined) load.refuse(Refusal.make("mutated", StoreReads.describe(query, changed)))
  if (!query.hasArgs && !call.hasSameArguments()) load.refuse(Refusal.make("mutated", "an argument"))
  // `isUnguarded` keeps a result from being stored, but unlike `refuse` lets concurrent callers share it. The failing
  // statement would otherwise reach a database in trouble once for each of them.
  if (hasFailed && refusal?.reason === "failed_statement") load.isUnguarded = true
  else if (refusal !== undefined) load.refuse(refusal)
  // The load may have got its answer from another caller's batch, as of a DataLoader, which has read that caller's
  // `AsyncLocalStorage`.
  if (
    recording.hasUnseenPromise &&
    load.spy &&
    StoreReads.hasReadOtherStore(query, recording.beganAt, load.spy.read, call.context)
  )
    load.refuse(Refusal.make("unseen/loader"))
  // Rows are derived only for a success that can be checked against the log.
  const isDerived = !hasFailed && load.position !== undefined
  if (!isDerived && statements.some(({ text }) => Parsed.of(text).mayWrite)) load.refuse(Refusal.make("writes"))
  const ownRefusal = ownRefusalOf(call, load, recording)
  if (ownRefusal !== undefined) load.keepPrivate(ownRefusal)
  // The result ends at the first future time in its rows, since the function may have compared that with the clock.
  Deadlines.apply(call, load, recording, exit)
  // The result is also private, with no refusal to report, if the load has run in an outer load's transaction, whose
  // settings other callers lack, or if an outage has left its rows unknown.
  if (recording.isInOuterTransaction || (load.position === undefined && !query.hasReads)) load.keepPrivate(undefined)
  load.isTimed ||= recording.readsClock
  call.tally.hasShownStatement ||= statements.length > 0
  return isDerived && !load.isPrivate
}

/** Starts to record the services and `AsyncLocalStorage` values that a load reads, and gives its fiber's context. */
const watch = <A, E, R>({ query }: Call<A, E, R>, load: Load, waits: Waits.Waits, context: Context.Context<R>) => {
  const spy = new Spies.Spy(context, waits)
  load.spy = spy
  // A newly read service joins the query's keys. If the load's first caller has left, `load.onRead` checks that a
  // waiting caller still holds every service that was read. `shortLived` returns its argument, and only helps V8's GC.
  spy.onRead = shortLived((name) => {
    query.services.learn([name], context)
    load.onRead?.()
  })
  spy.watchStores(query)
  // If this version of Effect hides which services are read, all of them count as read.
  if (!Spies.works()) spy.readAll()
  return Observe.instrumented(Spies.works() ? spy.around(context) : context)
}

/** What a load needs whose result may be stored. The rows of any other are not derived. */
export interface Storing<A, R> {
  /** The shared run of the load, which all concurrent callers of its key wait for. */
  readonly flight: Framed
  /** Runs a derivation that has to wait for plans. */
  readonly whilePlanning: (loaded: A, derivation: Effect.Effect<Derived>) => Effect.Effect<Derived, never, R>
}

/** Runs the function of a load in a fiber of its own, judges what it has done, and derives its rows. */
const observed = <A, E, R>(
  call: Call<A, E, R>,
  load: Load,
  { deriver }: Log,
  effect: Effect.Effect<A, E, R>,
  storing: Storing<A, R> | undefined
): Effect.Effect<A, E, R> => {
  const { cache, outer, query } = call
  const recording = new Recording(outer.map((other) => other.recording).filter((other) => other !== undefined))
  const waits = Waits.watch(recording)
  // A key lookup is a further query that finds which rows of a joined table the result depends on. It is put off until
  // that table changes, so a derivation whose plans are all known needs no round trip, and gives an `Exit`.
  const defersKeyLookups = true
  const derive = deriver.begin(defersKeyLookups)
  load.recording = recording
  Deadlines.begin(call, load, recording)
  // A result that may be stored is copied while the load is still observed.
  const copied = storing ? Effect.flatMap(effect, (loaded) => Values.copyInLoad(call, load, loaded)) : effect
  // `supervised` has the fibers that the function forks watched too. `aroundFork` makes this load, and its flight,
  // enclose whatever the function calls, so that inner queries pass their tags to it.
  const forked = Observe.inOwnFiber(load, recording, copied, (context) =>
    watch(call, load, waits, Watched.supervised(context))
  )
  const own = EnclosingLoads.aroundFork([load], forked, storing ? [storing.flight] : [])
  const begun = Callers.hasWrappedDrivers() && !query.hasReads ? Effect.andThen(ownTick, own) : own
  return Effect.flatMap(Effect.exit(begun), (exit) => {
    if (!checkResult(call, load, recording, exit) || storing === undefined || Exit.isFailure(exit)) {
      passRecordingOut(call, load, recording)
      return exit
    }
    const afterWarning = (warning: Effect.Effect<void> | undefined) => (warning ? Effect.andThen(warning, exit) : exit)
    if (recording.statements.length > 0) {
      const derivation = derive(recording.statements)
      const derived = Exit.isExit(derivation) ? derivation : storing.whilePlanning(exit.value, derivation)
      return Effect.flatMapEager(derived, (rows) => afterWarning(addDerivedRows(call, load, recording, rows)))
    }
    if (load.tags.size === 0) {
      load.keepPrivate(Refusal.make("no_statement"))
      passRecordingOut(call, load, recording)
    }
    // The load has awaited a promise, but the query has never shown a statement, and the load has called no other query
    // (`hasInner`). It probably uses a pool that `PgCache.driver` has not wrapped, whose statements are invisible.
    const isUnwrapped = recording.hasUnseenPromise && !load.hasInner && !call.tally.hasShownStatement
    return afterWarning(isUnwrapped ? warnOnce(cache.context, unwrappedPoolWarning, query.name) : undefined)
  })
}

/** Runs a call's function as this load. It is observed only if it may be stored, or somebody needs its rows. */
export const run = <A, E, R>(call: Call<A, E, R>, load: Load, storing?: Storing<A, R>): Effect.Effect<A, E, R> => {
  const { cache, effect, args, outer, query } = call
  const declared = Effect.withFiber((fiber) => {
    load.begin(fiber, query.rowsOf(args))
    return effect
  })
  const running = Effect.suspend(() => {
    load.isRunning = true
    return cache.log !== undefined && (storing !== undefined || outer.length > 0 || cache.auditor !== undefined)
      ? observed(call, load, cache.log, declared, storing)
      : EnclosingLoads.within([load], declared, storing && [storing.flight])
  })
  return Effect.onExit(running, () => {
    load.end()
    return Effect.void
  })
}
