/**
 * Finds the outbox a connection of the user's driver. A library holds its connection until its commit has returned, and
 * the commit waits for the outbox's queries. With as many writers as the pool has connections, none would be left for
 * those queries. So the outbox borrows the connection of a waiting writer if the pool is full.
 */

/** A connection that the outbox has to itself. */
export interface Lease {
  readonly query: (text: string, parameters: ReadonlyArray<unknown>) => Promise<ReadonlyArray<unknown>>
  /** Ends a query that gets no answer, if the driver has a way. */
  readonly abandon?: (() => void) | undefined
  readonly release: () => void
}

export interface Lendable {
  /** Undefined if the connection is in a transaction, or is lent already. */
  readonly borrow: () => Promise<Lease> | undefined
}

export interface DriversPool {
  readonly isFull: () => boolean
  readonly lease: () => Promise<Lease>
}

export class Lender {
  readonly #pool: DriversPool | undefined
  readonly #offers = new Set<Lendable>()
  readonly #borrowers = new Set<(lease: Promise<Lease>) => void>()

  /** Without a pool, the driver is one connection, whose offer stands for ever. */
  constructor(pool?: DriversPool) {
    this.#pool = pool
  }

  offer(connection: Lendable): void {
    this.#offers.add(connection)
    this.serve()
  }

  withdraw(connection: Lendable): void {
    if (this.#pool !== undefined) this.#offers.delete(connection)
  }

  /** Gives the offered connections that are free to those who wait for one. */
  serve(): void {
    if (this.#borrowers.size === 0 || this.#pool?.isFull() === false) return
    for (const offer of this.#offers) {
      const [borrower] = this.#borrowers
      const lease = borrower && offer.borrow()
      if (borrower === undefined || lease === undefined) continue
      this.#borrowers.delete(borrower)
      borrower(lease)
    }
  }

  /** Gives a connection of the pool or a borrowed one, whichever comes first. */
  lease(): Promise<Lease> {
    return new Promise((resolve, reject) => {
      this.#borrowers.add(resolve)
      this.serve()
      if (!this.#borrowers.has(resolve)) return
      this.#pool?.lease().then(
        (lease) => (this.#borrowers.delete(resolve) ? resolve(lease) : lease.release()),
        (error: unknown) => this.#borrowers.delete(resolve) && reject(error)
      )
    })
  }
}

/**
 * Fails if a connection is in a transaction that the hook has not seen, which the outbox would commit. The two times are
 * equal only in a transaction's first statement, and only by the simple protocol.
 */
export const checkIdle = async (simpleQuery: (text: string) => Promise<ReadonlyArray<unknown>>): Promise<void> => {
  const rows = await simpleQuery("select 1 where transaction_timestamp() = statement_timestamp()")
  if (rows.length === 0) throw new Error("its connection is in a transaction that has not begun through Outbox.driver")
}

/** Puts {@link checkIdle} before a lease's first query, so that a check without an answer is abandoned like any query. */
export const ifIdle = (lease: Lease): Lease => {
  let checked: Promise<void> | undefined
  const query: Lease["query"] = async (text, parameters) => {
    checked ??= checkIdle((check) => lease.query(check, []))
    await checked
    return lease.query(text, parameters)
  }
  return { ...lease, query }
}
