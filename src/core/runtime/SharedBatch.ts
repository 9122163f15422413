/**
 * Collects the items that fibers ask for at the same moment into one batch, as a DataLoader does. The batch runs in its
 * own fiber, which is interrupted when its last caller stops waiting.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Later from "./Later.ts"

interface SharedBatch<I, A, E, K> {
  readonly group: string
  readonly entries: Map<K, { readonly item: I; readonly result: Deferred.Deferred<A, E>; askers: number }>
  /** Maps each result of `identityOf` to the first key that gave it, which stands for all equal keys. */
  readonly firstKeys: Map<unknown, K>
  callers: number
  /** The fiber that runs the batch; undefined once it has ended. */
  fiber: Fiber.Fiber<void> | undefined
}

/**
 * Lets a caller join the batch that is being collected. `use` must add its items synchronously, by calling `ask` with
 * each key and item, and return an effect that waits for their results. Of several items with one key, the first
 * counts. Only callers of the same `group` share a batch.
 */
export type Join<I, A, E, R, K> = <B, F>(
  use: (ask: (key: K, item: I) => Effect.Effect<A, E>) => Effect.Effect<B, F>,
  group?: string
) => Effect.Effect<B, F, R>

/**
 * `run` answers the items of a batch, by key. Items that it leaves unanswered get the result `unanswered`, or the
 * failure of the run. `identityOf` gives the same value for keys that are equal. Callers join a batch until `gather`
 * has ended.
 */
export const make = <I, A, E, R, K = string>(
  run: (
    items: ReadonlyMap<K, { readonly item: I; readonly askers: number }>,
    answer: (key: K, result: Exit.Exit<A, E>) => void
  ) => Effect.Effect<void, E, R>,
  unanswered: Exit.Exit<A, E>,
  identityOf: (key: K) => unknown = (key) => key,
  gather: Effect.Effect<void> = Effect.andThen(Effect.yieldNow, Effect.yieldNow)
): Join<I, A, E, R, K> => {
  /** The batches that callers can still join, by their groups. */
  const collecting = new Map<string, SharedBatch<I, A, E, K>>()
  const close = (batch: SharedBatch<I, A, E, K>) => {
    if (collecting.get(batch.group) === batch) collecting.delete(batch.group)
  }

  const start = (batch: SharedBatch<I, A, E, K>) => {
    const answer = (key: K, result: Exit.Exit<A, E>) => {
      const entry = batch.entries.get(key)
      if (entry !== undefined) Later.complete(entry.result, result)
    }
    const work = Effect.suspend(() => {
      close(batch)
      return Effect.andThen(run(batch.entries, answer), unanswered)
    })
    const settled = Effect.map(Effect.exit(work), (rest) => {
      for (const { result } of batch.entries.values()) Later.complete(result, rest)
      batch.fiber = undefined
    })
    return Effect.forkDetach(Effect.interruptible(Effect.andThen(gather, settled)))
  }

  return (use, group = "") =>
    Effect.uninterruptibleMask((restore) =>
      Effect.gen(function* () {
        const batch: SharedBatch<I, A, E, K> = collecting.get(group) ?? {
          group,
          entries: new Map(),
          firstKeys: new Map(),
          callers: 0,
          fiber: undefined
        }
        const used = use((askedKey, item) => {
          const identity = identityOf(askedKey)
          const key = batch.firstKeys.get(identity) ?? askedKey
          batch.firstKeys.set(identity, key)
          const entry = batch.entries.get(key) ?? { item, result: Deferred.makeUnsafe<A, E>(), askers: 0 }
          entry.askers++
          batch.entries.set(key, entry)
          return Deferred.await(entry.result)
        })
        if (batch.entries.size === 0) return yield* restore(used)
        batch.callers++
        if (!collecting.has(group)) {
          collecting.set(group, batch)
          batch.fiber = yield* start(batch)
        }
        return yield* Effect.ensuring(
          restore(used),
          Effect.suspend(() => {
            batch.callers--
            if (batch.callers > 0 || batch.fiber === undefined) return Effect.void
            close(batch)
            return Later.interrupt(batch.fiber)
          })
        )
      })
    )
}
