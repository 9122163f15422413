/**
 * The state of one connection of a database driver that `Outbox.driver` or `PgCache.driver` has wrapped in a proxy, the
 * hook. It follows `BEGIN`, writes and `COMMIT`, so that a commit returns only when the cache is invalidated:
 *
 * 1. The application commits a write, for which a trigger has put a change record into the outbox table.
 * 2. The driver's answer is held back, while the outbox reads that record and invalidates the cache.
 * 3. If the outbox shares the application's pool and finds it full, it borrows this waiting connection (`Lender.ts`).
 *    The application's further statements are queued until the loan ends.
 *
 * A `Writer` is the wrapped driver, and a connection's **holder** is the caller who has taken it from its pool. A
 * **completion hook** is called at the driver's answer, and may return a promise that holds that answer back. A commit
 * stops waiting for a hanging cache if it blocks others, so `BlockedCallers` tells whether it does.
 */

import * as Fiber from "effect/Fiber"
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import type { InFlight } from "../connection/InFlight.ts"
import { markerComment } from "../connection/Pool.ts"
import * as Callers from "../observe/Callers.ts"
import { Transaction, type TransactionSlot } from "../observe/Recording.ts"
import * as Waits from "../observe/Waits.ts"
import * as Parsed from "../text/Parsed.ts"
import type * as Steps from "../text/Steps.ts"
import type { Lease, Lendable, Lender } from "./Lender.ts"
import * as Observed from "./Observed.ts"
import { type Checkout, OpenTransaction } from "./OpenTransaction.ts"
import { Order } from "./Order.ts"
import {
  type CompletionHook,
  directSender,
  type Sender,
  type Statement,
  whenFree,
  withCompletionHook
} from "./Sender.ts"
import type { Standstill } from "./Standstill.ts"
import { TransactionSteps } from "./TransactionSteps.ts"
import { type BlockedCallers, mayWrite, TransactionWrites } from "./TransactionWrites.ts"

/** What is needed to lend a connection to the outbox while its holder waits for a commit's invalidation. */
export interface CheckoutContext {
  readonly lender: Lender
  /** Takes the connection for the outbox, and checks that it is in no transaction. */
  readonly lease: () => Promise<Lease>
  /** The callers of its pool. It is absent for a connection outside a pool. */
  readonly activity?: PoolActivity
  /** Is told of each wait for the outbox. */
  readonly onWait?: (wait: Promise<void>) => void
}

/** What the hook knows of the callers of a pool. */
export interface PoolActivity {
  readonly checkouts: InFlight
  readonly transactions: InFlight
  /** Whether a caller is queued for a connection. */
  readonly hasQueue: () => boolean
  /** Notices a transaction that holds a connection while it awaits a load, which in turn waits for a connection. */
  readonly deadlockDetector: Standstill
}

/**
 * Who may be blocked while a write through the pool waits. The write keeps no connection, but its caller may hold one,
 * as in a transaction. No driver tells who owns a checkout or a transaction, so each from before the write counts:
 * `watchEarlier` gives a function that tells whether any of those is still open.
 */
const blockedCallersOf = ({ hasQueue, checkouts, transactions }: PoolActivity): BlockedCallers => {
  const mayHold = checkouts.watchEarlier()
  return { hasQueue: () => mayHold() && hasQueue(), hasTransaction: transactions.watchEarlier() }
}

/**
 * The **steps**, or SQL commands, of a text. A step's `control` is `begin`, `commit` or the like. The cache's own
 * queries, which end with the marker, count as having none.
 */
const stepsOf = ({ text }: Statement): ReadonlyArray<Steps.Step> =>
  text?.endsWith(markerComment) ? [] : Parsed.stepsOf(text)

const areReadOnly = (writer: Writer, steps: ReadonlyArray<Steps.Step>): boolean =>
  steps.every((step) => step.control === undefined && !mayWrite(writer, step.text))

export class HookedConnection implements Sender, Lendable {
  readonly #writer: Writer
  readonly #checkout: CheckoutContext | undefined
  /** Tracks the open transaction for cached reads, which must know whether they run inside it. */
  readonly #steps: TransactionSteps
  /** The open transaction as loads (computations of cached values) record it with their statements. */
  #slot: TransactionSlot = { transaction: undefined }
  /** What the open transaction has written, for the wait after its commit. */
  #transaction: TransactionWrites | undefined
  /** Takes the transaction out of the pool's count. */
  #endTransactionCount: (() => void) | undefined
  /** Keeps an error from overtaking a write whose answer is held back, and any answer from overtaking an error. */
  #order = new Order()
  /** Set while the outbox has borrowed the connection. It queues the user's statements meanwhile. */
  #queued: Array<() => void> | undefined
  /** Resolves when the outbox has returned the connection. It is set only once the outbox has got its lease. */
  #returned: Promise<void> | undefined
  /**
   * The present holder, with the number of its commits that wait for the outbox. It is undefined while the connection
   * is in its pool, where it blocks nobody, and must not be lent.
   */
  #holder: { waiting: number } | undefined

  constructor(writer: Writer, checkout?: CheckoutContext) {
    this.#writer = writer
    this.#checkout = checkout
    this.#steps = new TransactionSteps(writer, checkout?.activity?.deadlockDetector)
  }

  get transaction(): TransactionWrites | undefined {
    return this.#transaction
  }

  get isInTransaction(): boolean {
    return this.#transaction !== undefined
  }

  get isLent(): boolean {
    return this.#queued !== undefined
  }

  /** Tracks a statement that is being sent, records it for the loads that send it, and gives its completion hook. */
  observe(statement: Statement): CompletionHook | undefined {
    const steps = stepsOf(statement)
    return Observed.follow(this.#writer, this.#slot, statement, steps, this.#hookFor(statement, steps))
  }

  #hookFor(statement: Statement, steps: ReadonlyArray<Steps.Step>): CompletionHook | undefined {
    const order = this.#order
    const onAnswer = this.#steps.follow(statement, steps)
    const completionHook = order.keep(
      areReadOnly(this.#writer, steps) ? undefined : this.follow(steps, { hasQueue: () => order.hasQueue })
    )
    if (onAnswer === undefined) return completionHook
    return (hasFailed) => {
      onAnswer(hasFailed)
      return completionHook?.(hasFailed)
    }
  }

  /**
   * Tracks steps that write or control a transaction, and gives their completion hook. `blockedCallers` says whom their
   * wait blocks, apart from the callers that a `CheckoutContext` knows of.
   */
  follow(steps: ReadonlyArray<Steps.Step>, blockedCallers: BlockedCallers): CompletionHook | undefined {
    const [before, holder, lender] = [this.#transaction, this.#holder, this.#checkout?.lender]
    const committed = this.#commitsOf(steps)
    const begun = this.#transaction === before ? undefined : this.#transaction
    // A connection can be lent once its transaction ends, and `serve` hands it to a waiting outbox. The microtask lets
    // the statement that ends the transaction reach the driver before the outbox's query.
    if (lender !== undefined && before !== undefined && !this.isInTransaction) queueMicrotask(() => lender.serve())
    if (begun === undefined && committed === undefined) return undefined
    const hasTransaction = this.#checkout?.activity?.transactions.watchEarlier()
    return (hasFailed) => {
      // If the query that begins a transaction fails, the transaction counts as not open. Should it be open after all,
      // its writes only wait for the outbox needlessly.
      if (hasFailed && begun !== undefined && this.#transaction === begun) {
        this.#setTransaction(undefined)
        lender?.serve()
      }
      // A commit that reports an error may still have succeeded, so it waits too.
      return (
        committed &&
        (this.#checkout
          ? this.#awaitInvalidation(this.#checkout, committed, hasFailed, { ...blockedCallers, hasTransaction }, holder)
          : committed.applied(hasFailed, blockedCallers))
      )
    }
  }

  runOrQueue(run: () => void): void {
    if (this.#queued === undefined) return void run()
    // A tracer of the driver, or an audit, must find the caller's context, and not the context in which the loan ends.
    const bound = AsyncContext.bind(run)
    this.#queued.push(() => bound(undefined))
  }

  /** Records that a caller holds the connection from now on. A connection outside a pool is held for ever. */
  hold(holder?: Checkout): this {
    this.#holder = { waiting: 0 }
    this.#steps.holder = holder
    return this
  }

  /** Tells that a connection outside a pool has closed, perhaps in the midst of a transaction. */
  onClosed(): void {
    this.#steps.abandon()
  }

  /** Returns the connection to its pool by `run`, after any loan. The hook forgets a transaction that is still open. */
  release(run: () => unknown): unknown {
    this.#holder = undefined
    this.#checkout?.lender.withdraw(this)
    return whenFree(this, () => {
      this.#setTransaction(undefined)
      this.#steps.abandon()
      this.#steps.holder?.flag?.end()
      this.#steps.holder = undefined
      this.#checkout?.activity?.deadlockDetector.onProgress()
      this.#order = new Order()
      this.#slot = { transaction: undefined }
      return run()
    })
  }

  /** Lends the connection to the outbox, unless it is in a transaction or is lent already. */
  borrow(): Promise<Lease> | undefined {
    if (this.#checkout === undefined || this.isInTransaction || this.isLent) return undefined
    const { lease, lender } = this.#checkout
    const queued: Array<() => void> = []
    let end = () => {}
    this.#queued = queued
    const takeBack = () => {
      this.#queued = undefined
      this.#returned = undefined
      for (const next of queued) this.runOrQueue(next)
      end()
      lender.serve()
    }
    const lend = ({ atOnce, query, release }: Lease): Lease => {
      this.#returned = new Promise((resolve) => {
        end = resolve
      })
      let isOver = false
      const giveBack = () => {
        if (isOver) return
        isOver = true
        release()
        // The queued statements must not run in the outbox's fiber, since an audit would attribute them to that fiber's
        // loads.
        queueMicrotask(takeBack)
      }
      // A connection that does not answer goes back as it is. Closing it would end its session's locks and settings.
      return { query, atOnce, isBorrowed: true, abandon: giveBack, release: giveBack }
    }
    return lease().then(lend, (error: unknown) => {
      takeBack()
      throw error
    })
  }

  #setTransaction(writes: TransactionWrites | undefined): void {
    if (writes === this.#transaction) return
    this.#transaction = writes
    this.#endTransactionCount?.()
    this.#endTransactionCount = writes && this.#checkout?.activity?.transactions.begin()
  }

  /**
   * Updates `#transaction` for the steps of one query, and returns the writes that they commit, if any. If they commit
   * several times, it returns the first transaction's, whose wait also covers the later commits.
   */
  #commitsOf(steps: ReadonlyArray<Steps.Step>): TransactionWrites | undefined {
    let committed: TransactionWrites | undefined
    /** The statements outside a transaction. They commit at the text's end, unless a `BEGIN` takes them in. */
    let implicit: TransactionWrites | undefined
    const commit = (writes: TransactionWrites | undefined) => {
      if (writes?.hasWritten === true) committed ??= writes
    }
    for (const step of steps) {
      const open = this.#transaction ?? implicit
      if (step.control === undefined || step.control === "begin") {
        const writes = open ?? committed ?? TransactionWrites.fromNow(this.#writer)
        if (step.control === undefined) writes.observe(step.text)
        else this.#setTransaction(writes)
        implicit = this.isInTransaction ? undefined : writes
      } else {
        // A `COMMIT` whose transaction was not seen, such as a prepared one, counts as having written.
        const known = implicit?.hasWritten === true ? implicit : this.#transaction
        if (step.control === "commit") commit(known ?? TransactionWrites.unknown(this.#writer))
        this.#setTransaction(undefined)
        implicit = undefined
      }
    }
    commit(implicit)
    return committed
  }

  /** Waits for the invalidation of a commit, and meanwhile offers the connection to the outbox. */
  #awaitInvalidation(
    checkout: CheckoutContext,
    writes: TransactionWrites,
    hasFailed: boolean,
    blockedCallers: BlockedCallers,
    holder?: { waiting: number }
  ): Promise<void> | undefined {
    const { activity, lender, onWait } = checkout
    const isHeld = () => holder !== undefined && holder === this.#holder
    const hasQueue = () => blockedCallers.hasQueue() || (isHeld() && activity?.hasQueue() === true)
    const applied = writes.applied(hasFailed, { ...blockedCallers, hasQueue })
    if (applied === undefined || holder === undefined || !isHeld()) return applied
    holder.waiting++
    const wait = applied.then(() => {
      if (!isHeld()) return undefined
      if (--holder.waiting === 0) lender.withdraw(this)
      return this.#returned
    })
    onWait?.(wait)
    lender.offer(this)
    return wait
  }
}

/**
 * Tracks the statements that are sent through a pool, each of which may get another connection. `hasWaited` says that
 * the hook of that connection has waited for the outbox already.
 */
export const ofPool = (writer: Writer, activity: PoolActivity, hasWaited?: () => boolean): Sender =>
  directSender((statement) => {
    const steps = stepsOf(statement)
    const hook = areReadOnly(writer, steps)
      ? undefined
      : new HookedConnection(writer).follow(steps, blockedCallersOf(activity))
    const once: CompletionHook | undefined = hook && ((hasFailed) => (hasWaited?.() ? undefined : hook(hasFailed)))
    return Observed.follow(writer, { transaction: undefined }, statement, steps, once)
  })

/**
 * Runs a transaction that the driver itself begins and ends. `begin` gets the sender for the statements in it, and must
 * run the user's body by `open.during`.
 */
export const inCallback = <A>(
  writer: Writer,
  deadlockDetector: Standstill,
  begin: (sender: Sender, open: OpenTransaction) => Promise<A>,
  activity?: PoolActivity
): Promise<A> => {
  const [writes, blockedCallers] = [TransactionWrites.fromNow(writer), activity && blockedCallersOf(activity)]
  const open = new OpenTransaction(writer, deadlockDetector)
  // A fiber may take the transaction out of its callback, and go on with it.
  if (Fiber.getCurrent() !== undefined) open.enter()
  const recordings = Callers.recordings()
  const slot = { transaction: new Transaction(recordings) }
  // A load is not cached if it waits for anything but the database. So its waits before and after the body are marked
  // as waits for the driver, which sends its own BEGIN and COMMIT then.
  let endWait = Waits.startDriverWait(recordings)
  open.onBody = shortLived((isRunning) => {
    endWait()
    if (!isRunning) endWait = Waits.startDriverWait(recordings)
  })
  const sender = directSender((statement) => {
    const steps = stepsOf(statement)
    const isRead = areReadOnly(writer, steps)
    open.onSent(statement)
    for (const step of steps) {
      if (step.control !== undefined) continue
      open.onStep(step.text)
      if (!isRead) writes.observe(step.text)
    }
    return Observed.follow(writer, slot, statement, steps, (hasFailed) => void open.onAnswer(statement, hasFailed))
  })
  const ended = open.run(() => begin({ ...sender, transaction: writes }, open))
  return withCompletionHook(ended, (hasFailed) => {
    endWait()
    deadlockDetector.onProgress()
    open.end(!hasFailed)
    return writes.applied(hasFailed, blockedCallers)
  })
}
