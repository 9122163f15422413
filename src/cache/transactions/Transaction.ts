/**
 * Knows which transaction a fiber is in, and keeps its removals until it ends. The transaction is a service in the
 * fiber's context, as the connection of an SQL client is, so both reach the same forked fibers and captured runtimes.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { Backend } from "../../backend/Backend.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as SqlTransaction from "../../runtime/SqlTransaction.js"
import { type Kind, Removals } from "./Removals.js"
import * as RetryQueue from "./RetryQueue.js"

/** A transaction whose end this package will see. Its stores may belong to another copy of the package. */
export class Tracked {
  readonly _tag = "Tracked"
  readonly id: object = this
  private readonly pending = new Map<Backend, Removals>()
  private isOpen = true

  /** `database` is the SQL client that began the transaction, if that is known. */
  constructor(
    private readonly parent: Tracked | undefined,
    private readonly database: object | undefined
  ) {}

  /** Removes entries after the transaction. A fiber that has outlived all its transactions removes them at once. */
  defer(backend: Backend, kind: Kind, keys: Iterable<string>): Effect.Effect<void> {
    const open = this.findOpen(() => true)
    if (open === undefined) return RetryQueue.send(backend, new Removals().add(kind, keys))
    open.removalsOf(backend).add(kind, keys)
    return Effect.void
  }

  /**
   * Passes the removals on to the enclosing transaction, or sends them if there is none. A transaction of a second
   * database does both: it has really committed, but a write in it may also have gone to the first database.
   */
  end(): Effect.Effect<void> {
    this.isOpen = false
    const pending = [...this.pending]
    this.pending.clear()
    const outer = this.findOpen(() => true)
    for (const [backend, removals] of pending) outer?.removalsOf(backend).addAll(removals)
    const isSavepoint = this.findOpen(({ database }) => this.database === undefined || database === this.database)
    return isSavepoint
      ? Effect.void
      : Effect.forEach(pending, ([backend, removals]) => RetryQueue.send(backend, removals), { discard: true })
  }

  private findOpen(matches: (transaction: Tracked) => boolean): Tracked | undefined {
    return this.isOpen && matches(this) ? this : this.parent?.findOpen(matches)
  }

  private removalsOf(backend: Backend): Removals {
    const removals = this.pending.get(backend) ?? new Removals()
    this.pending.set(backend, removals)
    return removals
  }
}

/** A transaction of an SQL client without `Transactions.track`. Nothing tells this package when it ends. */
export interface Untracked {
  readonly _tag: "Untracked"
  /** This object is the same for all callers in the transaction. */
  readonly id: object
}

/** `Transactions.outside` hides the SQL transaction that it is called in, but none that begins later. */
interface Outside {
  readonly _tag: "Outside"
  readonly hidden: object | undefined
}

const tag = /* @__PURE__ */ Context.GenericTag<Tracked | Outside>("effect-ghostdb/Transaction/1")

const declaredIn = (context: Context.Context<never>) => Fibers.optional(context, tag)

/**
 * The tracked transactions, by the objects that stand for them in their SQL clients. `SqlResolver` runs its batches
 * with only that object of the caller's context, so it is all that a store there can find the transaction by.
 */
const registered = /* @__PURE__ */ new WeakMap<object, Tracked>()

/** Wraps the body of a tracked `withTransaction`, because the SQL client's object exists only in there. */
export const register = <A, E, R>(body: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Fibers.withCaller((fiber) => {
    const context = Fibers.contextOf(fiber)
    const [declared, connection] = [declaredIn(context), SqlTransaction.of(context)]
    if (declared?._tag === "Tracked" && connection !== undefined && !registered.has(connection)) {
      registered.set(connection, declared)
    }
    return body
  })

/** The innermost transaction. A fiber that was forked in one keeps it after its end, as it keeps its connection. */
export const of = (context: Context.Context<never>): Tracked | Untracked | undefined => {
  const declared = declaredIn(context)
  if (declared?._tag === "Tracked") return declared
  const connection = SqlTransaction.of(context)
  if (connection === undefined || connection === declared?.hidden) return undefined
  return registered.get(connection) ?? { _tag: "Untracked", id: connection }
}

/** `Transactions.outside` hides no transaction from an SQL client, which still makes a savepoint in it. */
const enclosing = (context: Context.Context<never>, database: object | undefined): Tracked | undefined => {
  const visible = of(context)
  if (visible?._tag === "Tracked") return visible
  const connection = SqlTransaction.of(context)
  return database === undefined || connection === undefined ? undefined : registered.get(connection)
}

/** The removals are sent however the effect ends, since neither an error nor an interruption proves a rollback. */
export const run = <A, E, R>(self: Effect.Effect<A, E, R>, database: object | undefined): Effect.Effect<A, E, R> =>
  Fibers.withCaller((fiber) => {
    const transaction = new Tracked(enclosing(Fibers.contextOf(fiber), database), database)
    return Effect.ensuring(
      Effect.provideService(self, tag, transaction),
      Effect.suspend(() => transaction.end())
    )
  })

export const outside = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Fibers.withCaller((fiber) =>
    Effect.provideService(self, tag, { _tag: "Outside", hidden: SqlTransaction.of(Fibers.contextOf(fiber)) })
  )
