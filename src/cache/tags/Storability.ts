/**
 * The part of a load's `Dependencies` that says what keeps its value from being stored, or shared with other callers.
 *
 * For example, a program has a transaction open on a database driver, outside `Transactions`. A load that runs
 * meanwhile may read its uncommitted rows, and a rollback would invalidate nothing. So the load ends with that
 * transaction in `uncommitted`: its value is not shared, and is stored only after the commit.
 */
import * as DriverTransactions from "../context/DriverTransactions.ts"

export abstract class Storability {
  /** The name of a store that the load has read a key of without learning its tags. The load is then not stored. */
  lacking: string | undefined = undefined
  /** True if a load for all tenants has read an entry of its caller's tenant. It is then neither stored nor shared. */
  isPrivate = false
  /** True if the load depends on a table or tag that would not invalidate it. It is then neither stored nor shared. */
  isUnguarded = false
  /** True if the load has used a tagged value, but its own entries cannot hold tags. That sets `isUnguarded` too. */
  dropsTags = false
  /** The untracked transactions that were open at the load's start. Its queries may run inside any of them. */
  transactions = DriverTransactions.atLoadStart()
  uncommitted: Set<DriverTransactions.Open> | undefined = undefined
  /** Other callers' transactions that have written, and in which statements of this load have run. */
  #foreignTransactions: Set<DriverTransactions.Open> | undefined = undefined

  protected addUncommitted(transactions: Iterable<DriverTransactions.Open>): void {
    for (const one of transactions) this.uncommitted = (this.uncommitted ?? new Set()).add(one)
  }

  protected addForeign(transaction: DriverTransactions.Open): void {
    this.#foreignTransactions = (this.#foreignTransactions ?? new Set()).add(transaction)
  }

  /** The load's tags, which show whether a transaction may have changed its rows. */
  protected abstract tags(): ReadonlyArray<string | undefined>

  /** Finds out, at the load's end, which transactions it may have read from. */
  protected checkTransactions(ignoresUntracked: boolean): void {
    if (this.transactions !== undefined && !ignoresUntracked) {
      // If such a transaction has run any load's statement, this load may have read from its old snapshot.
      this.isUnguarded ||= DriverTransactions.mayHaveServed(this.transactions)
      this.addUncommitted(DriverTransactions.uncommitted(this.transactions, () => this.tags()))
    }
    if (this.#foreignTransactions !== undefined)
      this.addUncommitted(this.#foreignTransactions.values().filter((one) => !one.isCommitted))
    this.transactions = undefined
    this.#foreignTransactions = undefined
  }
}
