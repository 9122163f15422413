/** Runs an effect in a transaction of a library whose transactions are callbacks that return a promise. */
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
      Effect.flatMap(Effect.context<R>(), (runtime) => {
        // The body runs with this fiber's services, through which its stores learn of the transaction.
        const runPromiseExit = Effect.runPromiseExitWith(runtime)
        const interruption = new AbortController()
        const { signal } = interruption
        let ofBody: Promise<Exit.Exit<A, E>> | undefined
        let rollBack: Error | undefined
        const callback = async (tx: Tx) => {
          signal.throwIfAborted()
          const effect = Effect.suspend(() => misuse.effect("a transaction's body returns an effect", body(tx)))
          ofBody = runPromiseExit(restore(effect), { signal })
          const exit = await ofBody
          if (Exit.isFailure(exit)) {
            rollBack ??= new Error("the transaction's effect has failed")
            throw rollBack
          }
          onSuccess()
          return exit.value
        }
        const finish = async (): Promise<Exit.Exit<A, E | Cause.UnknownError>> => {
          // Most libraries hide the connection. By this flag, `Outbox.driver` knows that the transaction's end is seen.
          const flag = new Flag(true)
          try {
            return Exit.succeed(await flag.run(() => begin(callback)))
          } catch (error) {
            // A library may give up while the body still runs, as Prisma does at its timeout.
            interruption.abort()
            const exit = await ofBody
            const hasFailed = exit !== undefined && Exit.isFailure(exit) && !Cause.hasInterruptsOnly(exit.cause)
            return exit !== undefined && (hasFailed || (rollBack !== undefined && error === rollBack))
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
    let hasSucceeded = false
    const onSuccess = () => {
      hasSucceeded = true
    }
    return Transaction.run(transaction(onSuccess), {}, () => hasSucceeded)
  })
}
