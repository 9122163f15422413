/**
 * Values that are put in an **untracked** transaction, such as a `withTransaction` without `Transactions.track`.
 * Nothing tells this package of its rollback, or of its process's death. So each such entry is stored with a **flag**,
 * a random id of its transaction, which only the commit takes off.
 *
 * The value may be a row that was rolled back, so a read that has a load does not serve it. But it may as well be a
 * count of failed logins that exists nowhere else. So that read does not overwrite it, and a `get` finds it, unless the
 * store has `transactional: true`.
 *
 * `store/UncommittedPuts.ts` sets the flag and takes it off, and `lookup/UncommittedEntries.ts` heeds it.
 */
import * as Effect from "effect/Effect"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import { perOwner, perProcess } from "../../core/model/perProcess.ts"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as SqlTransaction from "../../core/runtime/SqlTransaction.ts"
import * as DriverTransactions from "../context/DriverTransactions.ts"
import { random } from "../tags/TagIds.ts"

/** The untracked transactions that a caller is in. At least one member is set. */
export interface Around {
  /** The `id` of its innermost transaction or savepoint of Effect SQL. */
  readonly sql: object | undefined
  /** The transaction of a driver wrapped in `Outbox.driver` that the caller is in, or may be in. */
  readonly driver: DriverTransactions.Open | undefined
}

/** Marks a key whose entry is the bare value, with no room for a flag or an expiry. */
export const plainJson = undefined

/** What callers in the same transactions have put through one back end. All of it commits or rolls back together. */
export interface Puts extends Around {
  readonly backend: Backend
  /** Names the callers for whom equal keys mean the same entry, since a user's own service may rename keys. */
  readonly place: string
  readonly flag: string
  /** The keys that may have the flag, each with its store's `staleFor` in milliseconds, or else `plainJson`. */
  readonly keys: Map<string, number | typeof plainJson>
  isCommitted: boolean
}

const putsOfOwner = perOwner<object, { all: ReadonlyArray<Puts> }>("Uncommitted/puts", () => ({ all: [] }))

/** The puts of a transaction and its savepoints, which in Effect SQL share only their connection. */
const putsOnConnection = ({ driver, sql }: Around) =>
  // Without `sql`, there is a `driver`. `Object` only tells the compiler so.
  putsOfOwner(sql === undefined ? Object(driver) : SqlTransaction.levelOf(sql).connection)

const isOpen = ({ driver, sql }: Around): boolean =>
  (sql === undefined || EffectInternals.isOpen(sql)) && (driver === undefined || DriverTransactions.open.has(driver))

/** The latest flags whose transactions are known to have committed. Entries that still have them are served. */
const committed = perProcess("Uncommitted/committed", () => new Lru<string, true>(10_000))

/** The flags that wait only for drivers' transactions. Code after such a commit may run before it is recorded. */
const awaited = perProcess("Uncommitted/awaited", () => new Map<string, ReadonlyArray<DriverTransactions.Open>>())

/**
 * The drivers' transactions that the caller may be in. Any caller may be in one of Prisma (`isOfAll`), since nothing
 * tells its code from other code. If two of those are open, a caller that is not surely in one may be in either.
 */
const candidatesOf = (driver: Around["driver"]): ReadonlyArray<DriverTransactions.Open> => {
  if (driver === undefined) return []
  if (!driver.isOfAll || driver.hasCaller) return [driver]
  return [...new Set([driver, ...DriverTransactions.open.values().filter(({ isOfAll }) => isOfAll)])]
}

/**
 * Finds or starts the puts of the caller's transactions. `onCommit` runs once they all have committed, since a value
 * may come from any of their databases: first those of Effect SQL are awaited, and then those of drivers.
 */
export const putsOf = (
  around: Around,
  backend: Backend,
  place: string,
  onCommit: (puts: Puts) => Effect.Effect<void>
): Effect.Effect<Puts> =>
  Effect.withFiber((fiber) => {
    const { driver, sql } = around
    const [onConnection, drivers] = [putsOnConnection(around), candidatesOf(driver)]
    const isSame = (one: Puts) =>
      one.sql === sql && one.driver === driver && one.backend === backend && one.place === place
    // Puts that wait for several drivers' transactions share no flag, since a later put may have other candidates.
    const isShared = drivers.length <= 1
    const known = isShared ? onConnection.all.find(isSame) : undefined
    if (known !== undefined) return Effect.succeed(known)
    const puts: Puts = { sql, driver, backend, place, flag: random(), keys: new Map(), isCommitted: false }
    const commit = Effect.suspend(() => {
      puts.isCommitted = true
      recordCommit(puts.flag)
      return onCommit(puts)
    })
    const transactions = sql === undefined ? [] : SqlTransaction.allIn(fiber.context)
    const commitAfterDrivers = drivers.length === 0 ? commit : afterDrivers(drivers, puts, commit)
    return Effect.map(afterSqlCommits(transactions, commitAfterDrivers), () => {
      if (isShared) onConnection.all = [...onConnection.all.filter((one) => !one.isCommitted && isOpen(one)), puts]
      return puts
    })
  })

/** Has `next` run after the last commit. Effect SQL runs a callback at once if its transaction has ended already. */
const afterSqlCommits = (
  all: ReadonlyArray<SqlTransaction.Open>,
  next: Effect.Effect<void>
): Effect.Effect<unknown> => {
  let open = all.length
  const afterOneCommit = Effect.suspend(() => (--open > 0 ? Effect.void : next))
  return open === 0 ? next : Effect.forEach(all, ({ afterCommit }) => afterCommit(afterOneCommit))
}

/**
 * Runs `commit` in the background if the transactions commit. It becomes a background task of the client only after
 * that, since a caller inside the transactions may wait for those tasks. A closing client lets it finish.
 */
const afterDrivers = (
  drivers: ReadonlyArray<DriverTransactions.Open>,
  { backend, flag }: Puts,
  commit: Effect.Effect<void>
): Effect.Effect<void> =>
  Effect.suspend(() => {
    awaited.set(flag, drivers)
    const ended = Effect.flatMap(
      Effect.forEach(drivers, ({ outcome }) => outcome),
      (outcomes) => {
        awaited.delete(flag)
        if (outcomes.includes(false)) return Effect.void
        recordCommit(flag)
        return ClientContext.fork(backend.context, Effect.uninterruptible(commit))
      }
    )
    return Effect.asVoid(Effect.forkDetach(ended))
  })

export const recordCommit = (flag: string): void => void committed.set(flag, true)

/** Whether this process knows that the transaction with this flag has committed. */
export const isCommitted = (flag: string): boolean =>
  committed.use(flag) === true || awaited.get(flag)?.every(({ isCommitted }) => isCommitted) === true

/** Whether a flag is surely of the caller's own transaction, and of no savepoint that may have rolled back. */
export const isOwn = (around: Around, flag: string): boolean => {
  const { driver, sql } = around
  if ((sql ?? driver) === undefined || !isOpen(around) || driver?.isOfAll || driver?.mayLoseWrites) return false
  return putsOnConnection(around).all.some((one) => one.flag === flag && one.driver === driver && isOpen(one))
}
