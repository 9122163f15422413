import * as Effect from "effect/Effect"
import type { Fence } from "../model/Fence.js"
import type { GhostDBService } from "../model/GhostDBService.js"
import * as Calls from "./Calls.js"
import * as ManyKeys from "./ManyKeys.js"
import * as PerClient from "./PerClient.js"

/** A key that is about to be loaded, with the fence of its lookup. */
export interface Missed {
  readonly key: string
  readonly fence?: Fence | undefined
}

/**
 * The fences of keys that are about to be loaded, in their order. Where the lookups gave none, it asks for them, in one
 * operation. `isExact`: see `Door.Shared.fences`.
 */
export const of = (
  db: GhostDBService,
  missed: ReadonlyArray<Missed>,
  isExact: boolean
): Effect.Effect<ReadonlyArray<Fence | undefined>> => {
  const { fences } = PerClient.of(db).shared
  // A service written by hand may have read another key, or another server, than it writes.
  const isByHand = ManyKeys.of(db).isByHand === true
  const without = missed.flatMap(({ fence, key }) => (fence === undefined || isByHand ? [key] : []))
  if (without.length === 0) return Effect.succeed(missed.map(({ fence }) => fence))
  return Effect.map(fences === undefined ? Effect.succeed([]) : fences(without, isExact), (found) => {
    const asked = ManyKeys.zip(without, found)
    return missed.map(({ fence, key }) => (asked.has(key) ? asked.get(key) : fence))
  })
}

/** Stores entries, of which some may have fences. A service written by hand has no argument for those. */
export const put = (
  db: GhostDBService,
  entries: ReadonlyArray<ManyKeys.Entry>
): ReturnType<ManyKeys.ManyKeys["put"]> => {
  const many = ManyKeys.of(db)
  if (many.isByHand !== true) return many.put(entries)
  const calls = Calls.of(PerClient.of(db))
  return Effect.acquireUseRelease(
    Effect.sync(() =>
      entries.flatMap(({ fence, key }) => (fence === undefined ? [] : { call: calls.watch(key), fence }))
    ),
    (fenced) => calls.store(fenced, () => many.put(entries)),
    (fenced) =>
      Effect.sync(() => {
        for (const { call } of fenced) calls.end(call)
      })
  )
}
