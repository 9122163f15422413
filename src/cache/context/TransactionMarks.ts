/**
 * Tells which code runs in a driver's transaction, which no fiber's context shows. Code that takes a connection or
 * begins a transaction gets a **flag** in its async context. Its promises, callbacks and fibers inherit that.
 *
 * A flag can reach too far: a function flags its caller too, until its first `await`. That costs hits while the
 * transaction is open. A flag can also fall short, if a library takes the connection after an `await` of its own.
 * `tables/driver/OpenTransaction.ts` notices that.
 */
import { perProcess } from "../../core/model/perProcess.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"

const storage = perProcess("TransactionMarks", () => AsyncContext.ownStorage<Mark>())

const firstLive = (from: Mark | undefined): Mark | undefined => {
  let mark = from
  while (mark?.isOver === true) mark = mark.outer
  return mark
}

export class Mark {
  /** The transaction that the marked code is in, while that is open. */
  transaction: object | undefined = undefined
  isOver = false
  /** The mark that its code had before, since code may hold several connections. */
  outer = firstLive(storage?.getStore())
  /** True if a helper of `Transactions` has made it, for a transaction that its library is about to begin. */
  readonly isOfHelper: boolean

  constructor(isOfHelper = false) {
    this.isOfHelper = isOfHelper
  }

  /** Marks the calling code from here on. */
  enter(): this {
    try {
      storage?.enterWith(this)
    } catch {
      // Cloudflare Workers refuse it. The mark then falls short.
    }
    return this
  }

  /** Marks a function, and not its caller. */
  run<A>(f: () => A): A {
    return storage === undefined ? f() : storage.run(this, f)
  }

  /** A context may keep the mark for good, so this lets go of all that has ended. */
  end(): void {
    this.isOver = true
    this.transaction = undefined
    this.outer = firstLive(this.outer)
  }
}

/** The innermost mark of the calling code that passes the test. */
export const find = (test: (mark: Mark) => boolean): Mark | undefined => {
  let mark = storage?.getStore()
  while (mark !== undefined && (mark.isOver || !test(mark))) mark = mark.outer
  return mark
}
