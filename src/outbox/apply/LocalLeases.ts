/**
 * In-memory leases on the change records (the triggers' log of changed rows) whose cache entries this process is
 * invalidating. Writers take records without a lease in the database, so this keeps two of one process from applying
 * the same record. Such a lease only saves work. Others wait for it only briefly: its holder may be stuck on a slow
 * cache server because of another record, which they do not need.
 */
import * as Effect from "effect/Effect"
import * as RealTime from "../../tables/connection/RealTime.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"
import { keyText, type PrimaryKey } from "./ChangeRecord.ts"

/** A lease is the set of callbacks that wake its waiters when it ends. */
type Lease = Set<() => void>

export class LocalLeases {
  readonly #leases = new Map<string, Lease>()

  /**
   * Waits until nobody else holds one of these records, for `timeLimits.localLease` at most. It then holds them until
   * `apply` ends or calls `release`.
   */
  hold<A, E>(
    records: ReadonlyArray<PrimaryKey>,
    apply: (release: () => void) => Effect.Effect<A, E>
  ): Effect.Effect<A, E> {
    const [names, deadline] = [records.map(keyText), RealTime.now() + timeLimits.localLease]
    const own: Lease = new Set()
    const release = () => {
      for (const name of names) if (this.#leases.get(name) === own) this.#leases.delete(name)
      for (const wake of own) wake()
    }
    const attempt: Effect.Effect<A, E> = Effect.suspend(() => {
      const held = names.find((name) => this.#leases.has(name))
      if (held !== undefined && RealTime.now() < deadline) return Effect.andThen(this.#endOf(held, deadline), attempt)
      for (const name of names) this.#leases.set(name, own)
      return apply(release)
    })
    return Effect.ensuring(attempt, Effect.sync(release))
  }

  #endOf(name: string, deadline: number): Effect.Effect<void> {
    return Effect.callback<void>((resume) => {
      const lease = this.#leases.get(name)
      if (lease === undefined) return resume(Effect.void)
      const wake = () => {
        clearTimeout(timer)
        lease.delete(wake)
        resume(Effect.void)
      }
      const timer = setTimeout(wake, Math.max(Math.ceil(deadline - RealTime.now()), 0))
      lease.add(wake)
    })
  }
}
