/**
 * One loan of a connection that the application holds to the outbox, which needs it to find out what a commit has
 * changed. The application's operations on that connection are queued until the outbox releases its `Lease`.
 */
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import type { Lease, Lender } from "./Lender.ts"

export class Loan {
  /** Resolves when the outbox has returned the connection. It is set only once the outbox has got its lease. */
  returned: Promise<void> | undefined
  readonly #queued: Array<() => void> = []

  enqueue(run: () => void): void {
    // A tracer of the driver, or an audit, must find the caller's context, and not the context in which the loan ends.
    const bound = AsyncContext.bind(run)
    this.#queued.push(() => bound(undefined))
  }

  /** Gives the outbox a lease whose end, or failure, ends the loan. `resume` must then run the queued operations. */
  start(lease: Promise<Lease>, lender: Lender, resume: (queued: ReadonlyArray<() => void>) => void): Promise<Lease> {
    let onReturned: (() => void) | undefined
    const end = () => {
      resume(this.#queued)
      onReturned?.()
      lender.serve()
    }
    const lend = ({ atOnce, query, release }: Lease): Lease => {
      this.returned = new Promise((resolve) => {
        onReturned = resolve
      })
      let isOver = false
      const giveBack = () => {
        if (isOver) return
        isOver = true
        release()
        // The queued statements must not run in the outbox's fiber, since an audit would attribute them to its loads.
        queueMicrotask(end)
      }
      // A connection that does not answer goes back as it is. Closing it would end its session's locks and settings.
      return { query, atOnce, isBorrowed: true, abandon: giveBack, release: giveBack }
    }
    return lease.then(lend, (error: unknown) => {
      end()
      throw error
    })
  }
}
