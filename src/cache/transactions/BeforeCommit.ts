/**
 * Steps that run in each outermost transaction of an SQL client with `Transactions.track`, after its body and before
 * its commit. The outbox uses them to invalidate what the transaction has changed.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { perProcess } from "../../core/model/perProcess.ts"
import * as Statements from "./Statements.ts"

/**
 * Runs once and uninterruptibly, when the transaction has returned its connection and the program's own removals have
 * been sent, and before `withTransaction` returns. `isCommitted` is true only if the commit is known to have succeeded.
 */
export type AfterEnd = (isCommitted: boolean) => Effect.Effect<void>

/**
 * Runs on the transaction's connection, if the body has succeeded. It fails only with an error of the SQL client, and
 * the transaction then fails with that.
 */
export type Step = Effect.Effect<AfterEnd | undefined, unknown>

/** The steps of each SQL client, for all copies of the package: one may track a client, and another add steps. */
const steps = perProcess("Transaction/steps", () => new WeakMap<object, ReadonlyArray<Step>>())

/** The steps of an SQL client, whether they were added to it or to its proxy. */
export const of = (client: object): ReadonlyArray<Step> =>
  Statements.aliasesOf(client).flatMap((alias) => steps.get(alias) ?? [])

/** Adds a step until the scope closes. It never runs for a client without `Transactions.track`. */
export const add = (client: object, step: Step): Effect.Effect<void, never, Scope.Scope> => {
  const change = (f: (steps: ReadonlyArray<Step>) => ReadonlyArray<Step>) =>
    Effect.sync(() => void steps.set(client, f(steps.get(client) ?? [])))
  return Effect.acquireRelease(
    change((all) => [...all, step]),
    () => change((all) => all.filter((_, at) => at !== all.indexOf(step)))
  )
}
