/**
 * What is special about a call of a query from inside the load of another query, or of a store. That outer load is
 * cached only if everything that it has waited for is known to invalidate it.
 */
import * as Effect from "effect/Effect"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as QueryLoads from "../../cache/tags/QueryLoads.ts"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import { shown } from "../../core/model/shown.ts"
import * as Callers from "../../tables/observe/Callers.ts"
import * as Waits from "../../tables/observe/Waits.ts"
import * as Refusal from "../../tables/Refusal.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"

/** Another copy of this package may have made the load, so its class does not tell. */
export const isOfQuery = (load: EnclosingLoads.Load): load is Load => QueryLoads.is(load)

/**
 * The load in whose own fiber the call runs, if any. Only such a call may share a load's confirmation, its query for
 * new changes. Another fiber, such as that of a resolver's batch, may also work for later callers.
 */
export const loadOfFiber = ({ fiber, outer }: AnyCall): Load | undefined =>
  outer[0]?.fiber === fiber && outer[0].isRunning && outer.length === 1 ? outer[0] : undefined

/** Says whether the call is inside a load that an audit runs for comparison, and so must run its function too. */
export const joinRerun = ({ outer, query }: AnyCall): boolean => {
  const rerun = outer[0]?.rerun
  if (rerun !== undefined) rerun.isInconclusive ||= !query.isAudited
  return rerun !== undefined
}

/**
 * Marks the wait for an inner query as one that does not keep the outer loads from being stored. If the read is
 * interrupted, they do not learn its rows, and are not stored after all.
 */
export const asKnownWait = <A, E, R>(call: AnyCall, read: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.onInterrupt(Waits.excused(asKnownPromise(call, read)), () =>
    Effect.sync(() => call.outer.forEach(({ recording }) => recording?.onUnseen("unseen/abandoned")))
  )

/** If a load has started the call's fiber by `runPromise`, its wait for that promise is known too. */
const asKnownPromise = <A, E, R>({ fiber }: AnyCall, read: Effect.Effect<A, E, R>) => {
  const load = EnclosingLoads.ofAsyncContext(fiber)
  if (load === undefined) return read
  const begin = Effect.sync(() => Waits.startDriverWait(Callers.recordingsOf([load])))
  return Effect.acquireUseRelease(begin, () => read, Effect.sync)
}

/** Keeps the load of a store or of another layer from being stored, since this layer's log does not invalidate it. */
export const refuseForeignLoad = (load: EnclosingLoads.Load, name: string): ReadonlyArray<Effect.Effect<void>> => {
  if (isOfQuery(load)) load.refuse(Refusal.make("other_layer", shown(name)))
  if (QueryLoads.is(load) || !load.isRunning) return []
  load.isUnguarded = true
  const message = `GhostDB PgCache: a result of the store ${shown(load.holder.name)} is not cached, because it reads the query ${shown(name)}, whose log does not invalidate stores; read the query outside the store's load, or make that a PgCache.query too`
  return [warnOnce(load.backend.context, message)]
}
