/**
 * Follows the statements of one connection, so that a commit returns only when its notes are applied. While a writer
 * waits for that, the outbox may borrow the connection: see `Lender.ts`.
 */
import * as AsyncContext from "../../../core/runtime/AsyncContext.js"
import { signature } from "../connection/Pool.js"
import * as Callers from "./Callers.js"
import type { Lease, Lendable, Lender } from "./Lender.js"
import * as Steps from "./Steps.js"
import { Writes } from "./Writes.js"

export interface Statement {
  /** The statement's text; undefined if the driver does not show it. */
  readonly text: string | undefined
  /**
   * The parameters, for audits. Undefined if the statement belongs to no load, or if the audit learns of it in another
   * way.
   */
  readonly parameters: ReadonlyArray<unknown> | undefined
}

/** What the hooks of the drivers call for each statement. `run` gives it to the driver. */
export interface Sender {
  /** Gives the driver's result or error, once the notes of what the statement has committed are applied. */
  readonly send: <A>(statement: Statement, run: () => Promise<A>) => Promise<A>
  /**
   * Like `send`, but waits for no notes. It is for a statement whose end the hook cannot see, such as a cursor or
   * `COPY`.
   */
  readonly pass: (statement: Statement, run: () => void) => void
}

/** What a connection needs to lend itself to the outbox. `lease` takes it, and checks that it is in no transaction. */
export interface Lending {
  readonly lender: Lender
  readonly lease: () => Promise<Lease>
}

const stepsOf = ({ parameters, text }: Statement): ReadonlyArray<Steps.Step> => {
  if (text?.endsWith(signature)) return []
  const steps = Steps.of(text)
  if (parameters !== undefined) Callers.reporter()?.(steps, parameters)
  return steps
}

export class Connection implements Sender, Lendable {
  readonly #driver: object
  readonly #lending: Lending | undefined
  #transaction: Writes | undefined
  /**
   * Set while the outbox has borrowed the connection. `held` queues the user's statements meanwhile. `ended` is set
   * once the outbox has got its lease, and resolves when the outbox returns or abandons the connection.
   */
  #loan: { readonly held: Array<() => void>; ended?: Promise<void> } | undefined
  /**
   * The commits that wait for their notes. The set is replaced on release, since the hook must not lend a connection
   * that is back in its pool.
   */
  #waiting = new Set<object>()

  /** `driver` is the object that the user has given to the hook. */
  constructor(driver: object, lending?: Lending) {
    this.#driver = driver
    this.#lending = lending
  }

  send<A>(statement: Statement, run: () => Promise<A>): Promise<A> {
    const steps = stepsOf(statement)
    return this.whenFree(() => this.#send(steps, run))
  }

  /** Runs an operation of the user's at once, or in its turn after the outbox has returned the connection. */
  whenFree<A>(run: () => Promise<A>): Promise<A> {
    if (this.#loan === undefined) return run()
    return new Promise((resolve) => this.#inTurn(() => resolve((async () => run())())))
  }

  get isInTransaction(): boolean {
    return this.#transaction !== undefined
  }

  pass(statement: Statement, run: () => void): void {
    const steps = stepsOf(statement)
    this.#inTurn(() => {
      this.#follow(steps)
      run()
    })
  }

  /** Returns the connection to its pool by `run`, after any loan. The hook forgets a transaction that is still open. */
  release(run: () => void): void {
    this.#waiting = new Set()
    this.#lending?.lender.withdraw(this)
    this.#inTurn(() => {
      this.#transaction = undefined
      run()
    })
  }

  borrow(): Promise<Lease> | undefined {
    if (this.#lending === undefined || this.#transaction !== undefined || this.#loan !== undefined) return undefined
    const { lease, lender } = this.#lending
    const held: Array<() => void> = []
    let end = () => {}
    this.#loan = { held }
    const takeBack = () => {
      this.#loan = undefined
      // One of the held statements may end a transaction, and so start the next loan.
      for (const next of held) this.#inTurn(next)
      end()
      lender.serve()
    }
    const begin = (own: Lease) => {
      const ended = new Promise<void>((resolve) => {
        end = resolve
      })
      this.#loan = { held, ended }
      return own
    }
    return lease()
      .then(begin)
      .then(
        (own): Lease => ({
          query: own.query,
          abandon: () => {
            own.abandon?.()
            end()
          },
          release: () => {
            own.release()
            // The held statements must not run in the outbox's fiber, since an audit would attribute them to that
            // fiber's loads.
            queueMicrotask(takeBack)
          }
        }),
        (error: unknown) => {
          takeBack()
          throw error
        }
      )
  }

  #inTurn(run: () => void): void {
    if (this.#loan === undefined) return void run()
    // A tracer of the driver, or an audit, must find the caller's context, and not the context in which the loan ends.
    const bound = AsyncContext.bind(run)
    this.#loan.held.push(() => bound(undefined))
  }

  #send<A>(steps: ReadonlyArray<Steps.Step>, run: () => Promise<A>): Promise<A> {
    const before = this.#transaction
    const committed = this.#follow(steps)
    const begun = this.#transaction === before ? undefined : this.#transaction
    let result = run()
    if (before !== undefined && this.#transaction === undefined) this.#lending?.lender.serve()
    if (begun !== undefined) {
      // If the query that begins a transaction fails, the transaction counts as not open. Should it be open after all,
      // its writes only wait for their notes needlessly.
      result = result.catch((error: unknown) => {
        if (this.#transaction === begun) this.#transaction = undefined
        this.#lending?.lender.serve()
        throw error
      })
    }
    // A commit that reports an error may still have succeeded, so it waits too.
    const waiting = this.#waiting
    return committed === undefined ? result : result.finally(() => this.#await(committed, waiting))
  }

  /**
   * Updates `#transaction` for the steps of one query, and returns the writes that they commit, if any. If they commit
   * several times, it returns the first `Writes`, whose wait also covers the later commits.
   */
  #follow(steps: ReadonlyArray<Steps.Step>): Writes | undefined {
    let committed: Writes | undefined
    const commit = (writes: Writes) => {
      if (writes.hasWritten) committed ??= writes
    }
    for (const step of steps) {
      const open = this.#transaction
      if (step.control === undefined) {
        const writes = open ?? committed ?? Writes.fromNow(this.#driver)
        writes.see(step.text)
        if (open === undefined) commit(writes)
      } else if (step.control === "begin") this.#transaction ??= committed ?? Writes.fromNow(this.#driver)
      else {
        if (step.control === "commit") commit(open ?? Writes.unknown(this.#driver))
        this.#transaction = undefined
      }
    }
    return committed
  }

  async #await(writes: Writes, waiting: Set<object>): Promise<void> {
    const lender = this.#lending?.lender
    const own = {}
    waiting.add(own)
    if (waiting === this.#waiting) lender?.offer(this)
    await writes.applied()
    waiting.delete(own)
    if (waiting !== this.#waiting) return
    if (waiting.size === 0) lender?.withdraw(this)
    await this.#loan?.ended
  }
}

/** The sender of a pool, each of whose statements may get another connection. */
export const ofPool = (driver: object): Sender => ({
  send: (statement, run) => new Connection(driver).send(statement, run),
  pass: (statement, run) => new Connection(driver).pass(statement, run)
})

/** Runs a transaction that the driver itself begins and ends. `begin` gets the sender for the statements in it. */
export const inCallback = <A>(driver: object, begin: (sender: Sender) => Promise<A>): Promise<A> => {
  const writes = Writes.fromNow(driver)
  const send = <B>(statement: Statement, run: () => B): B => {
    for (const step of stepsOf(statement)) if (step.control === undefined) writes.see(step.text)
    return run()
  }
  return begin({ send, pass: send }).finally(() => writes.applied())
}
