/**
 * Keeps the retry of a removal and a later write of its key apart. A command may be sent again for as long as its
 * deadline lasts, so the retry could arrive after the write, and remove a value that lives only in the cache.
 */
import * as Effect from "effect/Effect"
import * as Fibers from "../../runtime/Fibers.js"
import { attempt, type Removal } from "./Removals.js"

export class Exclusion {
  readonly #writes = new Set<ReadonlyArray<string>>()
  readonly #retries = new Set<{ readonly keys: ReadonlySet<string>; readonly ended: Effect.Latch }>()

  /** Runs a write when no retry of its keys is on its way. */
  write<A, E, R>(given: ReadonlyArray<string>, write: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    const keys = [...given]
    const afterRetries = () => {
      const running = [...this.#retries].filter((retry) => keys.some((key) => retry.keys.has(key)))
      if (running.length === 0) return write
      return Effect.zipRight(Fibers.stay(Effect.forEach(running, ({ ended }) => ended.await)), write)
    }
    return Effect.acquireUseRelease(
      Effect.sync(() => this.#writes.add(keys)),
      afterRetries,
      () => Effect.sync(() => this.#writes.delete(keys))
    )
  }

  /** Tries a removal again, and gives the keys that are left: those that have failed, or are being written. */
  retry(removal: Removal): Effect.Effect<ReadonlyArray<string>> {
    const begin = Effect.sync(() => {
      const written = new Set([...this.#writes].flat())
      const retry = { keys: new Set(removal.keys.filter((key) => !written.has(key))), ended: Effect.unsafeMakeLatch() }
      this.#retries.add(retry)
      return retry
    })
    return Effect.acquireUseRelease(
      begin,
      ({ keys }) =>
        Effect.map(attempt({ ...removal, keys: [...keys] }), (failure) =>
          removal.keys.filter((key) => !keys.has(key)).concat(failure?.keys ?? [])
        ),
      (retry) =>
        Effect.zipRight(
          Effect.sync(() => this.#retries.delete(retry)),
          retry.ended.open
        )
    )
  }
}
