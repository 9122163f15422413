/**
 * The interface through which the cache's wrapper of each database driver (its hook) sends a statement. A `Sender`
 * records it, queues it while the outbox has borrowed the connection to read what has changed, and may hold its result
 * back until the cache is invalidated.
 */
import type * as WrappedClients from "../../cache/transactions/WrappedClients.ts"
import type { Output, SentStatement } from "../observe/Recording.ts"

export interface Statement {
  /** The statement's text; undefined if the driver does not show it. */
  readonly text: string | undefined
  readonly parameters: ReadonlyArray<unknown>
  /** Gives the text and the parameters as they were sent, for a driver that shows those only with its result. */
  readonly sentWith?: ((result: unknown) => Pick<SentStatement, "text" | "parameters"> | undefined) | undefined
  outputOf?: ((result: unknown) => Output | undefined) | undefined
  /** Has the rows by the statement's end, if the driver gives them to a callback and leaves them out of its result. */
  readonly rowsSeen?: ReadonlyArray<unknown> | undefined
  /** True for a cursor or a stream, which goes on at its caller's pace. */
  readonly isStream?: boolean
}

/**
 * A function to call when a statement has ended. If it gives a promise, the caller gets the statement's result or error
 * only after that, when the cache entries of what it has committed are invalidated. The promise never fails.
 */
export type CompletionHook = (hasFailed: boolean, result?: unknown) => Promise<void> | undefined

export interface Sender extends WrappedClients.Hook {
  /**
   * Records a statement that goes to the driver right now. It gives undefined for most reads outside a transaction,
   * and the hook then leaves them to the driver alone. The hook drops the completion hook of a cursor or a `COPY`,
   * whose end it cannot see.
   */
  readonly observe: (statement: Statement) => CompletionHook | undefined
  /** Whether the outbox has borrowed the connection. Statements must then go through `runOrQueue`. */
  readonly isLent: boolean
  /** Runs an operation of the user's at once, or in its turn after the outbox has returned the connection. */
  readonly runOrQueue: (run: () => void) => void
}

/** Makes the sender of statements whose connection is never lent. */
export const directSender = (observe: Sender["observe"]): Sender => ({
  observe,
  isLent: false,
  runOrQueue: (run) => run()
})

/** {@link Sender.runOrQueue} for an operation with a result. If it is queued, the caller gets a promise of that. */
export const whenFree = <A>(sender: Sender, run: () => A): A | Promise<Awaited<A>> =>
  sender.isLent
    ? new Promise<Awaited<A>>((resolve) =>
        sender.runOrQueue(() => resolve((async (): Promise<Awaited<A>> => await run())()))
      )
    : run()

/** Gives the driver's result or error after `completionHook`. Both take equally many microtasks, to keep the order. */
export const withCompletionHook = <A>(result: Promise<A>, completionHook: CompletionHook | undefined): Promise<A> =>
  completionHook === undefined
    ? result
    : result.then(
        (value) => completionHook(false, value)?.then(() => value) ?? value,
        (error: unknown) => {
          const fail = (): never => {
            throw error
          }
          return completionHook(true)?.then(fail) ?? fail()
        }
      )

export const send = <A>(sender: Sender, statement: Statement, run: () => Promise<A>): Promise<A> =>
  whenFree(sender, () => {
    const completionHook = sender.observe(statement)
    return withCompletionHook(run(), completionHook)
  })
