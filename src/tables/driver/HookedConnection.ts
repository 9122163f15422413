/**
 * One connection of a database driver that `Outbox.driver` or `PgCache.driver` has wrapped (a `Writer`). It sees each
 * statement, and holds back the answer to a commit until the cache is invalidated:
 *
 * 1. The **holder**, who has taken the connection from its pool, commits a write. A trigger has recorded the changed
 *    rows.
 * 2. The driver answers, and calls the statement's **completion hook**. That returns a promise, which holds the answer
 *    back while the **outbox** reads the trigger's record and invalidates the cache.
 * 3. If the outbox shares the application's pool and finds it full, it borrows this waiting connection for that query.
 *    The holder's further statements are queued until the loan ends.
 *
 * A commit stops waiting for a hanging cache if it blocks others, so each wait gets its `BlockedCallers`.
 */

import type { Writer } from "../../cache/transactions/Outboxes.ts"
import type { TransactionSlot } from "../observe/Recording.ts"
import type { Step } from "../text/Steps.ts"
import { areReadOnly, ConnectionWrites, stepsOf } from "./ConnectionWrites.ts"
import type { Lease, Lendable, Lender } from "./Lender.ts"
import { Loan } from "./Loan.ts"
import * as Observed from "./Observed.ts"
import type { Checkout } from "./OpenTransaction.ts"
import { Order } from "./Order.ts"
import type { PoolActivity } from "./PoolSender.ts"
import { type CompletionHook, type Sender, type Statement, whenFree } from "./Sender.ts"
import { TransactionSteps } from "./TransactionSteps.ts"
import type { BlockedCallers, TransactionWrites } from "./TransactionWrites.ts"

/** What is needed to lend a connection to the outbox while its holder waits for a commit's invalidation. */
export interface Lending {
  /** Matches the connections on offer with the outbox's waiting queries, whenever its `serve` is called. */
  readonly lender: Lender
  /** Takes the connection for the outbox, and checks that it is in no transaction. */
  readonly lease: () => Promise<Lease>
  /** The callers of its pool. It is absent for a connection outside a pool. */
  readonly activity?: PoolActivity
  readonly onWait?: (wait: Promise<void>) => void
}

/** Stands for one holder by its identity, since a commit may be answered after the next caller has the connection. */
interface Holder {
  waitingCommits: number
}

export class HookedConnection implements Sender, Lendable {
  readonly #writer: Writer
  readonly #lending: Lending | undefined
  /** For commits: has the open transaction written, so that its commit must wait? */
  readonly #writes: ConnectionWrites
  /** For reads of the cache: which code runs inside it, and must see its uncommitted writes? */
  readonly #forReads: TransactionSteps
  /** For loads, which compute cached values: who has begun it, and which settings do its statements have? */
  #forLoads: TransactionSlot = { transaction: undefined }
  /** Keeps an error from overtaking a write whose answer is held back, and any answer from overtaking an error. */
  #order = new Order()
  /** It is undefined while the connection is in its pool, where it blocks nobody, and must not be lent. */
  #holder: Holder | undefined
  #loan: Loan | undefined

  constructor(writer: Writer, lending?: Lending) {
    this.#writer = writer
    this.#lending = lending
    this.#writes = new ConnectionWrites(writer, lending?.activity?.transactions)
    this.#forReads = new TransactionSteps(writer, lending?.activity?.deadlockDetector)
  }

  get transaction(): TransactionWrites | undefined {
    return this.#writes.open
  }

  get isInTransaction(): boolean {
    return this.#writes.open !== undefined
  }

  get isLent(): boolean {
    return this.#loan !== undefined
  }

  /** Records that a caller holds the connection from now on. A connection outside a pool is held for ever. */
  hold(checkout?: Checkout): this {
    this.#holder = { waitingCommits: 0 }
    this.#forReads.checkout = checkout
    return this
  }

  /** Returns the connection to its pool by `run`, after any loan. A transaction that is still open is forgotten. */
  release(run: () => unknown): unknown {
    this.#holder = undefined
    this.#lending?.lender.withdraw(this)
    return whenFree(this, () => {
      this.#writes.forget()
      this.#forReads.onRelease()
      this.#forLoads = { transaction: undefined }
      this.#order = new Order()
      return run()
    })
  }

  /** Tells that a connection outside a pool has closed, perhaps in the midst of a transaction. */
  onClosed(): void {
    this.#forReads.abandon()
  }

  /** Tracks a query that is being sent, records it for the loads that send it, and gives its completion hook. */
  observe(statement: Statement): CompletionHook | undefined {
    const steps = stepsOf(statement)
    return Observed.onSent(this.#writer, this.#forLoads, statement, steps, this.#hookFor(statement, steps))
  }

  /** `steps` are the single SQL commands in the query's text. */
  #hookFor(statement: Statement, steps: ReadonlyArray<Step>): CompletionHook | undefined {
    const order = this.#order
    const onAnswer = this.#forReads.onSent(statement, steps)
    const ofWrites = areReadOnly(this.#writer, steps)
      ? undefined
      : this.#hookForWrites(steps, { hasQueue: () => order.hasQueue })
    const inOrder = order.keep(ofWrites)
    if (onAnswer === undefined) return inOrder
    return (hasFailed) => {
      onAnswer(hasFailed)
      return inOrder?.(hasFailed)
    }
  }

  /** For steps that write or control a transaction. `behind` tells whether a later answer on this connection waits. */
  #hookForWrites(steps: ReadonlyArray<Step>, behind: BlockedCallers): CompletionHook | undefined {
    const [before, holder, lending] = [this.transaction, this.#holder, this.#lending]
    const committed = this.#writes.commitsOf(steps)
    const begun = this.transaction === before ? undefined : this.transaction
    // A connection can be lent once its transaction ends. The microtask lets the statement that ends the transaction
    // reach the driver before the outbox's query.
    const hasEnded = before !== undefined && !this.isInTransaction
    if (lending !== undefined && hasEnded) queueMicrotask(() => lending.lender.serve())
    if (begun === undefined && committed === undefined) return undefined
    // Any transaction of the pool that is open by now may be waiting for this commit.
    const hasTransaction = lending?.activity?.transactions.watchEarlier()
    return (hasFailed) => {
      // If the query that begins a transaction fails, the transaction counts as not open. Should it be open after all,
      // its writes only wait for the outbox needlessly.
      if (hasFailed && begun !== undefined && this.transaction === begun) {
        this.#writes.forget()
        lending?.lender.serve()
      }
      if (committed === undefined) return undefined
      // A commit that reports an error may still have succeeded, so it waits too.
      if (lending === undefined) return committed.applied(hasFailed, behind)
      return this.#offerWhileWaiting(lending, holder, committed, hasFailed, { ...behind, hasTransaction })
    }
  }

  /** Waits for the invalidation of a commit, and meanwhile offers the connection to the outbox. */
  #offerWhileWaiting(
    { activity, lender, onWait }: Lending,
    holder: Holder | undefined,
    committed: TransactionWrites,
    hasFailed: boolean,
    blocked: BlockedCallers
  ): Promise<void> | undefined {
    const isStillHeld = () => holder !== undefined && holder === this.#holder
    // While the connection is held, the wait also blocks those who are queued for the pool.
    const hasQueue = () => blocked.hasQueue() || (isStillHeld() && activity?.hasQueue() === true)
    const invalidated = committed.applied(hasFailed, { ...blocked, hasQueue })
    if (invalidated === undefined || holder === undefined || !isStillHeld()) return invalidated
    holder.waitingCommits++
    const wait = invalidated.then(() => {
      if (!isStillHeld()) return undefined
      if (--holder.waitingCommits === 0) lender.withdraw(this)
      return this.#loan?.returned
    })
    onWait?.(wait)
    lender.offer(this)
    return wait
  }

  borrow(): Promise<Lease> | undefined {
    if (this.#lending === undefined || this.isInTransaction || this.isLent) return undefined
    const { lease, lender } = this.#lending
    this.#loan = new Loan()
    return this.#loan.start(lease(), lender, (queued) => {
      this.#loan = undefined
      for (const next of queued) this.runOrQueue(next)
    })
  }

  runOrQueue(run: () => void): void {
    if (this.#loan === undefined) run()
    else this.#loan.enqueue(run)
  }
}
