/**
 * Runs a **load**, one run of a cached query's function, while its statements, waits and services are recorded. **A
 * function that depends only on its key and on its statements' results gives the same value for as long as those
 * statements' rows are unchanged.** Suppose that a load reads the service `Tenant`, and selects the todos of `org = 7`:
 *
 * 1. {@link watchServices} adds the caller's `Tenant` to the query's keys.
 * 2. `LoadChecks.ts` finds that the load has had no other input. After a `fetch`, the result would not be stored.
 * 3. The statement's `EXPLAIN` plan shows which rows it reads, and `DerivedRows.ts` gives the load their **tag**,
 *    `todos/org=7`. A change of those rows will end the result.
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
import type { Derived } from "../../tables/derive/Derive.ts"
import * as Callers from "../../tables/observe/Callers.ts"
import * as Observe from "../../tables/observe/Observe.ts"
import { Recording } from "../../tables/observe/Recording.ts"
import * as Waits from "../../tables/observe/Waits.ts"
import * as Refusal from "../../tables/Refusal.ts"
import type { Log } from "../log/Log.ts"
import * as Deadlines from "./Deadlines.ts"
import * as DerivedRows from "./DerivedRows.ts"
import * as LoadChecks from "./LoadChecks.ts"
import type { AnyCall, Call } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"
import * as Spies from "./Spy.ts"
import * as Values from "./Values.ts"

/** A load begins in a tick of its own, since Prisma merges the calls of one tick into one statement, across callers. */
const ownTick = Effect.callback<void>((resume) => EventLoop.afterInput(() => resume(Effect.void)))

const unwrappedPoolWarning =
  "GhostDB PgCache: a query has shown no statement, so only its reads say when it ends; if it asks pg, postgres.js or PGlite, wrap the pool in PgCache.driver, which protects you from a wrong reads, a load from a replica, and a transaction's uncommitted rows"

/** Starts to record the services and `AsyncLocalStorage` values that a load reads, and gives its fiber's context. */
const watchServices = <R>({ query }: AnyCall, load: Load, waits: Waits.Waits, context: Context.Context<R>) => {
  const spy = new Spies.Spy(context, waits)
  load.spy = spy
  spy.onNewService = shortLived((name) => {
    query.services.learn([name], context)
    load.onNewService?.()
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
  const { outer, query } = call
  const recording = new Recording(outer.map((other) => other.recording).filter((other) => other !== undefined))
  const waits = Waits.watch(recording)
  // The query for a join's rows is put off until the joined table changes, so a derivation whose plans are all known
  // needs no round trip, and gives an `Exit`.
  const derive = deriver.begin(/* defersKeyLookups */ true)
  load.recording = recording
  // The times in its rows are collected, since the result will expire at the first that is still ahead.
  Deadlines.begin(call, load, recording)
  const copied = storing ? Effect.flatMap(effect, (loaded) => Values.copyInLoad(call, load, loaded)) : effect
  // `supervised` has the fibers that the function forks watched too. `aroundFork` makes this load, and its flight,
  // enclose whatever the function calls, so that inner queries pass their tags to it.
  const forked = Observe.inOwnFiber(load, recording, copied, (context) =>
    watchServices(call, load, waits, Watched.supervised(context))
  )
  const own = EnclosingLoads.aroundFork([load], forked, storing ? [storing.flight] : [])
  const begun = Callers.hasWrappedDrivers() && !query.hasReads ? Effect.andThen(ownTick, own) : own
  return Effect.flatMap(Effect.exit(begun), (exit) => {
    const mayBeStored = LoadChecks.apply(call, load, recording, exit)
    if (!mayBeStored || storing === undefined || Exit.isFailure(exit)) {
      LoadChecks.passRecordingOut(call, load, recording)
      return exit
    }
    const afterWarning = (warning: Effect.Effect<void> | undefined) => (warning ? Effect.andThen(warning, exit) : exit)
    if (recording.statements.length === 0) return afterWarning(endWithoutStatements(call, load, recording))
    const derivation = derive(recording.statements)
    const derived = Exit.isExit(derivation) ? derivation : storing.whilePlanning(exit.value, derivation)
    return Effect.flatMapEager(derived, (rows) => afterWarning(DerivedRows.add(call, load, recording, rows)))
  })
}

/** A load without statements is stored only if the option `reads` or an inner query has given it tags. It may warn. */
const endWithoutStatements = (call: AnyCall, load: Load, recording: Recording): Effect.Effect<void> | undefined => {
  if (load.tags.size === 0) {
    load.keepPrivate(Refusal.make("no_statement"))
    LoadChecks.passRecordingOut(call, load, recording)
  }
  // The load has awaited a promise, but has called no other query, and its query has never shown a statement. It
  // probably uses a pool that `PgCache.driver` has not wrapped, whose statements are invisible.
  const isUnwrapped = recording.hasUnseenPromise && !load.hasInner && !call.tally.hasShownStatement
  return isUnwrapped ? warnOnce(call.cache.context, unwrappedPoolWarning, call.query.name) : undefined
}

/** Runs a call's function as this load. It is observed only if it may be stored, or somebody needs its rows. */
export const run = <A, E, R>(call: Call<A, E, R>, load: Load, storing?: Storing<A, R>): Effect.Effect<A, E, R> => {
  const { cache, effect, args, outer, query } = call
  const declared = Effect.withFiber((fiber) => {
    // These are the rows that the user has declared by the option `reads`.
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
