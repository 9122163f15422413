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

const storage = perProcess("TransactionMarks", () => AsyncContext.ownStorage<Flag>())

const firstLive = (from: Flag | undefined): Flag | undefined => {
  let flag = from
  while (flag?.isOver === true) flag = flag.outer
  return flag
}

export class Flag {
  /** The transaction that the flagged code is in, while that is open. */
  transaction: object | undefined = undefined
  isOver = false
  /** The flag that its code had before, since code may hold several connections. */
  outer = firstLive(storage?.getStore())
  /** True if a helper of `Transactions` has made it, for a transaction that its library is about to begin. */
  readonly isOfHelper: boolean

  constructor(isOfHelper = false) {
    this.isOfHelper = isOfHelper
  }

  /** Flags the calling code from here on. */
  enter(): this {
    try {
      storage?.enterWith(this)
    } catch {
      // Cloudflare Workers refuse it. The flag then falls short.
    }
    return this
  }

  /** Flags a function, and not its caller. */
  run<A>(f: () => A): A {
    return storage === undefined ? f() : storage.run(this, f)
  }

  /** An async context may keep the flag for ever, so this drops its references to what has ended. */
  end(): void {
    this.isOver = true
    this.transaction = undefined
    this.outer = firstLive(this.outer)
  }
}

/** The innermost flag of the calling code that passes the test. */
export const find = (test: (flag: Flag) => boolean): Flag | undefined => {
  let flag = storage?.getStore()
  while (flag !== undefined && (flag.isOver || !test(flag))) flag = flag.outer
  return flag
}
