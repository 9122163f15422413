/** R26: the reloads that one client runs for one store under `maxReloads`. The outbox's model uses this too. */

/** A read that may have found a stale or early value. */
export interface Demand {
  readonly key: unknown
  /** The keys of one call count as one reload. */
  readonly call: unknown
  /** It has asked for a reload between these times, if at all. */
  readonly began: number
  readonly ended: number
  /** The load that it has started. */
  readonly reload?: Reload | undefined
}

interface Reload {
  /** It has surely counted between these times, which are equal if the load may have been that of a miss. */
  readonly from: number
  readonly until: number
  /** By this time, it has stored its result and counts no longer. */
  readonly storedBy: number
}

export class Limit {
  private readonly maxReloads: number
  private readonly demands: ReadonlyArray<Demand>

  constructor(maxReloads: number, demands: ReadonlyArray<Demand>) {
    this.maxReloads = maxReloads
    this.demands = demands
  }

  /** Whether the limit's worth of other calls' reloads fit this test. */
  #isReached(own: Demand, counts: (reload: Reload, other: Demand) => boolean): boolean {
    const others = this.demands.filter((one) => one.call !== own.call && one.reload && counts(one.reload, one))
    return new Set(others.map(({ call }) => call)).size >= this.maxReloads
  }

  /** Whether a read has started a reload beyond the limit. */
  isExceededBy(own: Demand): boolean {
    const { from: start = 0, until: end = 0 } = own.reload ?? {}
    return start < end && this.#isReached(own, ({ from, until }) => from < start && start < until)
  }

  #mayBeFull(own: Demand): boolean {
    return this.#isReached(own, ({ storedBy }, { began }) => began < own.ended && own.began < storedBy)
  }

  /** Whether a read may start no reload: at the limit, or while a key waits that was held back before its last turn. */
  mayHoldBack(own: Demand): boolean {
    const hadTurn = ({ ended, key }: Demand) =>
      this.demands.some(
        ({ began, reload, ...later }) =>
          later.key === key && ended < began && reload && reload.from < Math.min(reload.until, own.began)
      )
    const ownTurns = this.demands.flatMap(
      ({ began, key, reload }) => (key === own.key && began < own.ended && reload) || []
    )
    const waits = (other: Demand) =>
      other.key !== own.key &&
      other.began < own.ended &&
      ownTurns.some(({ storedBy }) => other.began < storedBy) &&
      this.#mayBeFull(other) &&
      !hadTurn(other)
    return this.#mayBeFull(own) || this.demands.some(waits)
  }
}
