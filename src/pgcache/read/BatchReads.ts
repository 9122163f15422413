/**
 * Decides whether a query's load may be stored although a shared batch of a `RequestResolver` has answered it. The
 * batch runs with the context of its first caller's load, its **host**. **So each service that it has read must be
 * equal for both loads, and then counts as read by both.**
 *
 * Suppose that Ann's load begins a batch, and Bob's joins it. If the batch reads only their common SQL client, both are
 * stored. If it reads `CurrentUser`, Bob's answer was made for Ann, and is not stored. Services are compared by their
 * **fingerprints**, the texts that stand for them in keys.
 */
import * as Context from "effect/Context"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as SqlTransaction from "../../core/runtime/SqlTransaction.ts"
import type { BatchContext, Waits } from "../../tables/observe/Waits.ts"
import { quietly } from "./RecordingMap.ts"
import * as Services from "./Services.ts"

type AnyContext = Context.Context<never>

/** What one load has read from the context of its `caller`. */
export interface LoadReads {
  readonly caller: AnyContext
  readonly waits: Waits
  /** The fingerprints by the services' names. `record` adds one. */
  readonly read: ReadonlyMap<string, string>
  record(key: Context.Key<never, unknown>): void
  readsRandom: boolean
  /** The names of the services that a batch of this load may have read, whether or not they are in `read`. */
  readonly batchReads: ReadonlySet<string> | undefined
  /** True if the services were copied after the load's end, so that its batch may read any of them unseen. */
  readonly hasLateCopy: boolean
}

/**
 * Whether `load`, which has made its request in the context `own`, may use the batch's answer. `involved` are all loads
 * that may have been told of the batch's reads of an `AsyncLocalStorage`.
 */
export const join = (
  load: LoadReads,
  host: LoadReads,
  involved: ReadonlyArray<LoadReads>,
  { context, within: inBatch }: BatchContext,
  own: AnyContext
): boolean => {
  const storages = new Set(
    involved.flatMap((one) => readByBatches(one).flatMap(([name]) => Services.storageOf(name) ?? []))
  )
  // Once the host has ended, the batch's reads of storages are no longer recorded, so all must have equal values.
  for (const storage of host.waits.recording.isOpen ? storages : Services.allStorages()) {
    const fingerprint = () =>
      quietly(() => Services.fingerprintOf(own, Services.keyOf(Services.nameOfStorage(storage))))
    if (inBatch(fingerprint) !== fingerprint()) return false
  }
  if (host !== load && !(isComparable(host, context, own) && joinServices(load, host, context, own))) return false
  for (const storage of storages) load.waits.recording.onStore?.(storage)
  return true
}

/** Whether the host's reads tell all that sets its batch, which has the context `theirs`, apart from `own`. */
const isComparable = ({ hasLateCopy, waits }: LoadReads, theirs: AnyContext, own: AnyContext): boolean => {
  const { isInOuterTransaction, refusal } = waits.recording
  // If the host has given up its request, the batch may run with the next caller's services. That does not apply if the
  // resolver has split the batch, and runs each part with the context of a caller who is still there.
  if (waits.hasLeftBatch && !Context.get(theirs, EnclosingLoads.IsPartOfBatch)) return false
  const hasOwnState = refusal?.reason === "transaction" || refusal?.reason === "session"
  if (hasOwnState || isInOuterTransaction || hasLateCopy) return false
  // A transaction may have settings of its own, and an old snapshot.
  return (SqlTransaction.of(theirs) ?? SqlTransaction.of(own)) === undefined
}

/** Adds the batch's reads to `load`, unless they would have given it other services. */
const joinServices = (load: LoadReads, host: LoadReads, theirs: AnyContext, own: AnyContext): boolean => {
  const provided = [...providedBy(host, theirs), ...providedBy(load, own)].map(Services.keyOf)
  const isSame = (key: Context.Key<never, unknown>) =>
    Services.fingerprintOf(theirs, key) === Services.fingerprintOf(own, key)
  const read = readByBatches(host)
  const isOfCaller = ([name, fingerprint]: readonly [string, string]) =>
    Services.fingerprintOf(load.caller, Services.keyOf(name)) === fingerprint
  if (!quietly(() => provided.every(isSame) && read.every(isOfCaller))) return false
  // Nothing shows whether the batch has read the `provided` services, and this load may have them from its caller.
  // Looking them up here records them.
  for (const key of provided) Context.getOrUndefined(own, key)
  for (const [name] of read) if (!load.read.has(name)) load.record(Services.keyOf(name))
  load.readsRandom ||= host.readsRandom
  return true
}

const readByBatches = ({ batchReads, read }: LoadReads): ReadonlyArray<readonly [name: string, fingerprint: string]> =>
  [...read].filter(([name]) => name === Services.wholeContext || batchReads?.has(name))

/** The names of the services that a load has put in place of its caller's. */
const providedBy = ({ caller }: LoadReads, context: AnyContext): ReadonlyArray<string> => {
  const [all, given] = [Fibers.mapOf(context), Fibers.mapOf(caller)]
  const names = new Set([...all.keys(), ...given.keys()])
  return [...names].filter((name) => !Object.is(all.get(name), given.get(name)) && !Services.isPlumbing(name))
}
