/**
 * Values that are put in an untracked transaction. Nothing tells of its rollback, or of its process's death. So each
 * such entry is stored with a mark, which only the commit takes off. A read that has a load does not serve a marked
 * entry, since it may be a row that was rolled back. Nor does it overwrite the entry, and a `get` finds it, since it may
 * be the only copy of a counter.
 *
 * `store/UncommittedPuts.ts` sets the mark and takes it off, and `lookup/UncommittedEntries.ts` heeds it.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type { Backend } from "../../core/backend/Backend.ts"
import { perOwner, perProcess } from "../../core/model/perProcess.ts"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as SqlTransaction from "../../core/runtime/SqlTransaction.ts"
import { placeOf } from "../removals/Invalidation.ts"
import { random } from "../tags/TagIds.ts"
import type { Untracked } from "./Untracked.ts"

/** What one transaction or savepoint has put through one back end. All of it commits or rolls back together. */
export interface Puts {
  /** The `id` of the transaction or savepoint. */
  readonly id: object
  readonly backend: Backend
  /** Behind a wrapper, equal keys mean the same entry only for callers with the same place. */
  readonly place: string
  readonly mark: string
  /** The keys that may have the mark, each with its store's `staleFor` in milliseconds. Plain JSON has none. */
  readonly keys: Map<string, number | undefined>
  isCommitted: boolean
}

/** The puts of the transaction and the savepoints that were last open on a connection. */
const onConnection = perOwner<object, { all: ReadonlyArray<Puts> }>("Uncommitted/1/puts", () => ({ all: [] }))

const putsBeside = (id: object) => onConnection(SqlTransaction.levelOf(id).connection)

/** The latest marks whose transactions are known to have committed. Entries that still have them are served. */
const committed = perProcess("Uncommitted/1/committed", () => new Lru<string, true>(10_000))

/**
 * The puts of a caller's transaction. `onCommit` runs once all transactions that the caller is in have committed, since
 * a value may come from any of their databases. If those have ended already, it runs at once.
 */
export const putsOf = (
  { id }: Untracked,
  backend: Backend,
  caller: Fiber.Fiber<unknown, unknown>,
  onCommit: (puts: Puts) => Effect.Effect<void>
): Effect.Effect<Puts> =>
  Effect.suspend(() => {
    const [beside, place] = [putsBeside(id), placeOf(backend, caller)]
    const known = beside.all.find((one) => one.id === id && one.backend === backend && one.place === place)
    if (known !== undefined) return Effect.succeed(known)
    const puts: Puts = { id, backend, place, mark: random(), keys: new Map(), isCommitted: false }
    const transactions = SqlTransaction.allIn(caller.context)
    let open = transactions.length
    const commit = Effect.suspend(() => {
      if (--open > 0) return Effect.void
      puts.isCommitted = true
      if (puts.keys.size > 0) noteCommit(puts.mark)
      return onCommit(puts)
    })
    return Effect.map(
      Effect.forEach(transactions, ({ afterCommit }) => afterCommit(commit)),
      () => {
        beside.all = [...beside.all.filter((one) => !one.isCommitted && EffectInternals.isOpen(one.id)), puts]
        return puts
      }
    )
  })

/** The key that records a commit on servers without fences. It is no entry, so it has the ledger's kind. */
export const recordKeyOf = (mark: string): string => `\u0001ledger:commit:${mark}`

/** Notes that the transaction with this mark has committed. */
export const noteCommit = (mark: string): void => void committed.set(mark, true)

/** Whether this process knows that the transaction with this mark has committed. */
export const isCommitted = (mark: string): boolean => committed.use(mark) === true

/** Whether a mark is of the caller's own transaction, and of no savepoint that has ended, perhaps by a rollback. */
export const isOwn = ({ id }: Untracked, mark: string): boolean =>
  EffectInternals.isOpen(id) && putsBeside(id).all.some((one) => one.mark === mark && EffectInternals.isOpen(one.id))
