/**
 * Gives the cache's own queries the only connection of a PGlite, without touching a transaction of the application. A
 * **lease** is the exclusive use of that connection, until `release` is called.
 */
import { type Lease, unseenTransaction } from "./Lender.ts"

interface Result {
  readonly rows: ReadonlyArray<unknown>
}

export interface Queryable {
  readonly query: (text: string, parameters?: Array<unknown>, options?: unknown) => Promise<Result>
  readonly exec: (text: string, options?: unknown) => Promise<ReadonlyArray<Result>>
}

export interface Transaction extends Queryable {
  readonly rollback: () => Promise<void>
}

export interface PGlite extends Queryable {
  readonly waitReady?: Promise<void>
  readonly sql?: (this: Queryable, ...parts: Array<unknown>) => unknown
  readonly transaction: <A>(body: (tx: Transaction) => Promise<A>) => Promise<A>
}

/**
 * Holds back the calls on a PGlite, and gives the function that sends them in their order. PGlite has no lock that one
 * can take without beginning a transaction, so its methods are replaced meanwhile.
 */
const holdBack = (pglite: PGlite): (() => void) => {
  let queued: Array<() => void> | undefined = []
  const restorers = (["query", "exec", "transaction"] as const).map((name) => {
    const [method, own] = [pglite[name], Object.getOwnPropertyDescriptor(pglite, name)]
    const value = (...parts: Array<unknown>) => {
      const call = async () => Reflect.apply(method, pglite, parts)
      return queued === undefined ? call() : new Promise((resolve) => queued?.push(() => resolve(call())))
    }
    Reflect.defineProperty(pglite, name, { value, configurable: true, writable: true })
    return () =>
      pglite[name] === value &&
      (own === undefined ? Reflect.deleteProperty(pglite, name) : Reflect.defineProperty(pglite, name, own))
  })
  return () => {
    const calls = queued ?? []
    queued = undefined
    for (const next of [...restorers, ...calls]) next()
  }
}

/**
 * Whether a transaction is open, since only there does a local setting outlast its statement. Neither statement takes a
 * snapshot, after which that transaction could not choose its isolation level. The usual test, which compares the
 * transaction's timestamp with the statement's, fails on a PGlite if a test has stopped the clock.
 */
const isInTransaction = async (exec: Queryable["exec"]): Promise<boolean> => {
  await exec("set local ghostdb.probe = 'on'")
  const [shown] = await exec("show ghostdb.probe")
  return Object.values(Object(shown?.rows[0])).includes("on")
}

/**
 * Leases the connection. `transaction` is the only way to get exclusive use of a PGlite, so this calls it, commits at
 * once so that the lease's queries run outside that transaction, and stays in the callback until `release`.
 *
 * If the application has sent a plain `BEGIN`, that commit would end the application's transaction. So the lease is
 * refused if a transaction is open, and `holdBack` keeps one from beginning between the check and the call.
 */
export const of = async (pglite: PGlite): Promise<Lease> => {
  // A PGlite calls its own methods while it starts.
  await pglite.waitReady
  const [exec, transaction] = [pglite.exec.bind(pglite), pglite.transaction.bind(pglite)]
  const resume = holdBack(pglite)
  try {
    if (await isInTransaction(exec)) throw unseenTransaction()
    return await new Promise((resolve, reject) => {
      const hold = async (tx: Queryable) => {
        await tx.exec("commit")
        await new Promise<void>((release) =>
          resolve({ query: async (text, parameters) => (await tx.query(text, [...parameters])).rows, release })
        )
      }
      transaction(hold).catch(reject)
    })
  } finally {
    resume()
  }
}
