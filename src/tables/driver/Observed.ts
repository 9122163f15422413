/**
 * Records the statements of a driver that `Outbox.driver` or `PgCache.driver` has wrapped (a `Writer`) for the loads
 * (computations of cached values) that have sent them. It also passes each to the pool's `Source`, which tracks session
 * changes such as `SET`.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as Callers from "../observe/Callers.ts"
import { record, type TransactionSlot } from "../observe/Recording.ts"
import * as RowTimes from "../observe/RowTimes.ts"
import type { Source } from "../observe/Source.ts"
import * as Waits from "../observe/Waits.ts"
import type { Step } from "../text/Steps.ts"
import type { Hooked } from "./Hooked.ts"
import type { CompletionHook, Statement } from "./Sender.ts"

const wrapped = new WeakMap<Writer, { readonly source: Source; readonly connections: Hooked["connections"] }>()

export const add = ({ connections, writer }: Hooked, source: Source): void =>
  void wrapped.set(writer, { source, connections })

/** The tracker of a driver's sessions. It is undefined unless the application has wrapped the driver. */
export const sourceOf = (writer: Writer): Source | undefined => wrapped.get(writer)?.source

/**
 * Records a query that goes to the driver right now, and gives the function to call at its answer, which also calls
 * `hook`. That may hold a write's result back until the cache is invalidated. `slot` has the open transaction of the
 * query's connection, and `steps` are its single statements. A **recording** is the log of one load's statements, and
 * `Callers.recordings` gives those of all loads that the current code runs inside.
 */
export const onSent = (
  writer: Writer,
  slot: TransactionSlot,
  { isStream, outputOf, parameters, rowsSeen, sentWith }: Statement,
  steps: ReadonlyArray<Step>,
  hook: CompletionHook | undefined
): CompletionHook | undefined => {
  const known = wrapped.get(writer)
  if (known === undefined || steps.length === 0) return hook
  const [{ connections, source }, recordings] = [known, Callers.recordings()]
  // With `known` connections, as in a pool of pg, the driver's hook tracks each session itself. Otherwise the last
  // argument identifies the connection: the driver if it has only one, or else `source` for all of them alike.
  if (connections !== "known") source.follow(steps, parameters, connections === "one" ? writer : source)
  const statements = record(recordings, source, slot, steps, parameters)
  if (recordings.length === 0) return hook
  // A stream's rows are not seen. `onUnseen` notes that the load has an unknown input, which may prevent its caching.
  if (isStream === true) {
    for (const recording of recordings) recording.onUnseen("unseen/stream")
    return hook
  }
  // A promise that a load awaits may be such an unknown input too. Until the answer, this statement accounts for it.
  const endWait = Waits.startDriverWait(recordings)
  for (const recording of recordings) recording.unanswered++
  return (hasFailed, result) => {
    endWait()
    for (const recording of recordings) recording.onAnswer(hasFailed)
    // A load may compare a timestamp in the rows with the clock, and its cached result must then end at that time.
    if (!hasFailed) RowTimes.record(recordings, statements, rowsSeen ?? result, steps.length > 1)
    // Some drivers show the text and parameters only with the result (`sentWith`). `output` reads the result's columns.
    const [sent] = statements
    if (sent !== undefined && steps.length === 1 && !hasFailed)
      Object.assign(sent, sentWith?.(result), { output: outputOf?.(result) })
    return hook?.(hasFailed)
  }
}
