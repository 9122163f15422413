/**
 * Runs an effect in a transaction of a library whose transactions are callbacks that return a promise. The transaction
 * is **tracked**: the cache holds the body's deletes and tag expiries back until the transaction has ended, since a
 * reader would otherwise cache the old rows again before the commit.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as misuse from "../../core/model/misuse.ts"
import { Flag } from "../context/TransactionFlags.ts"
import * as Transaction from "./Transaction.ts"

/** Calls `callback` in a new transaction, which commits if its promise is fulfilled, and otherwise rolls back. */
export type Begin<Tx> = <A>(callback: (tx: Tx) => Promise<A>) => PromiseLike<A>

export const run = <Tx, A, E, R>(
  begin: Begin<Tx>,
  body: (tx: Tx) => Effect.Effect<A, E, R>
): Effect.Effect<A, E | Cause.UnknownError, R> => {
  const transaction = (onSuccess: () => void) =>
    Effect.uninterruptibleMask((restore) =>
      Effect.flatMap(Effect.context<R>(), (services) => {
        // The body runs with this fiber's services, through which its stores learn of the transaction.
        const runPromiseExit = Effect.runPromiseExitWith(services)
        const interruption = new AbortController()
        const { signal } = interruption
        let bodyExit: Promise<Exit.Exit<A, E>> | undefined
        let rollbackError: Error | undefined
        const callback = async (tx: Tx) => {
          signal.throwIfAborted()
          const effect = Effect.suspend(() => misuse.effect("a transaction's body returns an effect", body(tx)))
          bodyExit = runPromiseExit(restore(effect), { signal })
          const exit = await bodyExit
          if (Exit.isFailure(exit)) {
            rollbackError ??= new Error("the transaction's effect has failed")
            throw rollbackError
          }
          onSuccess()
          return exit.value
        }
        const finish = async (): Promise<Exit.Exit<A, E | Cause.UnknownError>> => {
          // Most libraries hide the connection, so a flag in the async context tells a driver that is wrapped in
          // `Outbox.driver` that the transaction which is about to begin is tracked.
          const isOfHelper = true
          const flag = new Flag(isOfHelper)
          try {
            return Exit.succeed(await flag.run(() => begin(callback)))
          } catch (error) {
            // A library may give up while the body still runs, as Prisma does at its timeout.
            interruption.abort()
            const exit = await bodyExit
            const hasFailed = exit !== undefined && Exit.isFailure(exit) && !Cause.hasInterruptsOnly(exit.cause)
            return exit !== undefined && (hasFailed || (rollbackError !== undefined && error === rollbackError))
              ? exit
              : Exit.fail(new Cause.UnknownError(error))
          } finally {
            flag.end()
          }
        }
        const finished = finish()
        const end = Effect.promise(() => finished)
        // An interrupted caller still waits for the library's promise, since the transaction would otherwise go on, and
        // might commit after the cache removals were sent.
        const stop = Effect.andThen(
          Effect.sync(() => interruption.abort()),
          end
        )
        return Effect.flatten(Effect.onInterrupt(restore(end), () => Effect.asVoid(stop)))
      })
    )
  // A nested call may be a savepoint or a separate transaction, and nothing tells which. So each call passes a new
  // object as its database, and counts as a separate transaction.
  return Effect.suspend(() => {
    // If the body has succeeded and the transaction still fails, the commit may have been sent all the same.
    let hasSucceeded = false
    const onSuccess = () => {
      hasSucceeded = true
    }
    return Transaction.run(transaction(onSuccess), {}, () => hasSucceeded)
  })
}
