/**
 * Hooks the `tx` that postgres.js gives to the body of a transaction or a savepoint, so that its statements go through
 * the transaction's `Sender`. That records them for loads (computations of cached values), and notes the writes. The
 * `OpenTransaction` is told if writes may be undone, since a value that has read them must then not be cached.
 */
import * as Predicate from "effect/Predicate"
import * as WrappedClients from "../../cache/transactions/WrappedClients.ts"
import * as Callers from "../observe/Callers.ts"
import * as Waits from "../observe/Waits.ts"
import type { OpenTransaction } from "./OpenTransaction.ts"
import { cancellable, hook, isTemplate, type Sql } from "./PostgresJsProxy.ts"
import type { Sender } from "./Sender.ts"

type RunBody = (body: () => unknown) => unknown

const callMethod = (tx: Sql, name: string, parts: ReadonlyArray<unknown>): Promise<unknown> =>
  Reflect.apply(Reflect.get(tx, name), tx, parts)

/**
 * Runs a savepoint by `begin`, and tells the caller's loads that they wait for the driver before and after its body. A
 * load that waits for something unknown would not be cached.
 */
const aroundSavepoint = (begin: (runBody: RunBody) => Promise<unknown>): Promise<unknown> => {
  const recordings = Callers.recordings()
  if (recordings.length === 0) return begin((body) => body())
  let endWait = Waits.startDriverWait(recordings)
  const waitAgain = () => {
    endWait = Waits.startDriverWait(recordings)
  }
  const original = begin((body) => {
    endWait()
    const result = body()
    // The `then` of a query would send it.
    if (result instanceof Promise) Promise.prototype.then.call(result, waitAgain, waitAgain)
    return result
  })
  const ended = original.finally(() => endWait())
  return cancellable(ended, original)
}

const hookTransaction = (tx: Sql, sender: Sender, open: OpenTransaction): Sql => {
  const nested =
    (name: string) =>
    (...parts: Array<unknown>) => {
      // The driver sends the `SAVEPOINT` past the hook, so a stand-in is recorded, and ends at once without failure.
      const onAnswer = sender.observe({ text: "savepoint nested", parameters: [] })
      onAnswer?.(false)
      const original = aroundSavepoint((runBody) => callMethod(tx, name, withHookedBody(parts, sender, open, runBody)))
      // The driver rolls a failed savepoint back by a statement that the hook does not see.
      const ended = original.catch((error: unknown) => {
        open.mayLoseWrites = true
        throw error
      })
      return cancellable(ended, original)
    }
  // After these calls, the driver's promise is fulfilled although nothing is committed.
  const withoutCommit =
    (name: string) =>
    (...parts: Array<unknown>) => {
      open.mayLoseWrites = true
      return callMethod(tx, name, parts)
    }
  const members = {
    savepoint: nested("savepoint"),
    begin: nested("begin"),
    rollback: withoutCommit("rollback"),
    prepare: withoutCommit("prepare")
  }
  // This tells the helpers of `Transactions` that the commit already waits for its invalidations.
  return WrappedClients.add(hook(tx, { sender }, members), sender)
}

/**
 * Rewrites the arguments of `begin` or `savepoint` so that their callback gets a hooked transaction. A tagged template
 * is first turned into a callback that runs it.
 */
export const withHookedBody = (
  parts: Array<unknown>,
  sender: Sender,
  open: OpenTransaction,
  runBody: RunBody
): Array<unknown> => {
  if (isTemplate(parts[0])) return withHookedBody([(tx: Sql) => tx(...parts)], sender, open, runBody)
  return parts.map((part) =>
    Predicate.isFunction(part) ? (tx: Sql) => runBody(() => part(hookTransaction(tx, sender, open))) : part
  )
}
