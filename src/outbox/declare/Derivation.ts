/**
 * A **load** is a run of a store's function. It declares the rows that it reads by `Outbox.reads`, and the outbox
 * invalidates its entry when triggers report a change of those. This file works out from the query plans of the load's
 * SQL statements which rows it has really read (a **derivation**), and adds them to the declared ones. So a forgotten
 * table or a wrong `where` leaves no old value in the cache.
 *
 * A load that cannot be observed or planned depends only on what it has declared, and one that declares no table is
 * left to its other invalidations. An audit, which checks loads for undeclared reads, gets the findings too.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as SqlClient from "effect/sql/SqlClient"
import * as Audited from "../../cache/audit/Audited.ts"
import * as DerivedRows from "../../cache/tags/DerivedRows.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { perOwner } from "../../core/model/perProcess.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type * as Session from "../../tables/connection/Session.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"
import * as DeclaredTable from "../../tables/declare/DeclaredTable.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as Derive from "../../tables/derive/Derive.ts"
import * as EffectSql from "../../tables/observe/EffectSql.ts"
import * as Observe from "../../tables/observe/Observe.ts"
import { Recording } from "../../tables/observe/Recording.ts"
import * as SharedBatches from "../../tables/observe/SharedBatches.ts"
import * as Names from "./Names.ts"

/** For each client, the functions by which its outboxes begin a derivation. */
const outboxesOf = perOwner<ClientContext, Set<() => Derive.Finish>>("Outbox/derivations", () => new Set())

/** A refusal says why derived rows cannot keep a result current. With these reasons, the tables are still known. */
const refusalsWithKnownTables = ["unlisted", "changed", "writes", "locks"]

/**
 * What an audit is told of a derivation: the outbox's `tables` that were read, the other tables (`unlisted`), SQL that
 * reads the clock (`time`), a column that was read although its changes are `ignored`, and why the statements may have
 * read further tables (`doubt`).
 */
const foundOf = ({ ignored, refusal, rows, time, unlisted }: Derive.Derived): DerivedRows.Found => ({
  tables: [...new Set(rows.map(({ table }) => table))],
  unlisted: unlisted.filter((name) => !/^(?:pg_catalog|information_schema)\./.test(name)),
  time,
  ignored,
  doubt: refusal === undefined || refusalsWithKnownTables.includes(refusal.reason) ? undefined : refusal.message
})

/**
 * Runs a load while its statements are recorded. With `addsRows`, the load then depends on the derived rows. That flag
 * is false for a store with `audit: false` or `audit: { tables: false }`.
 */
const observer: DerivedRows.Observer = (load, addsRows, effect) =>
  Effect.suspend(() => {
    const { context } = load.backend
    const isAudited = Audited.auditedOf(context) !== undefined
    // Rows are recorded as tags, so deriving them is useless if the store's entries have no room for tags.
    if (!isAudited && !(addsRows && load.holder.holdsTags)) return effect
    const [recording, finishers] = [new Recording([]), Array.from(outboxesOf(context), (begin) => begin())]
    return Effect.flatMap(Effect.exit(Observe.statements(load, recording, effect)), (exit) => {
      const [{ statements }, declared] = [recording, [...(load.tables ?? [])]]
      // Nothing is derived in a transaction, since `EXPLAIN` might wait for the very connection that it holds.
      const isInTransaction = recording.refusal?.reason === "transaction"
      // The tables that the load has declared as a whole need no tags for single rows.
      const covered = new Set(load.wholeTables)
      let all: ReadonlyArray<Derive.Derived> | undefined
      const derived = Effect.suspend(() =>
        all === undefined ? Effect.forEach(finishers, (finish) => finish(statements, covered)) : Effect.succeed(all)
      )
      const ask = Effect.map(derived, (all) => all.map(foundOf))
      // The audit calls `ask` if it wants the derivation, which reuses the one below if that has run.
      if (isAudited)
        DerivedRows.seen.set(load, { declared, hasStatements: statements.length > 0, isInTransaction, ask })
      // A `RequestResolver`'s batch has answered the load, and may have run with another caller's services. The rows
      // behind that answer are unknown, so the value is neither stored nor shared (`isUnguarded`).
      if (addsRows && declared.length > 0 && recording.hasForeignAnswer) load.isUnguarded = true
      const isInterrupted = Exit.hasInterrupts(exit)
      if (!addsRows || declared.length === 0 || statements.length === 0 || isInTransaction || isInterrupted) return exit
      return Effect.flatMap(derived, (answers) => {
        all = answers
        // A change of a constraint invalidates no entry, so a table that the planner omits because of one counts as
        // read.
        const rows = answers.flatMap(({ omitted, rows }) => [...rows, ...omitted])
        return Effect.andThen(DeclaredTable.reads(rows.filter(({ table }) => !covered.has(table))), exit)
      })
    })
  })

/** PostgreSQL's catalog, on which the cached query plans rest, is read again after this many milliseconds. */
const refreshInterval = 1000

export interface Options {
  readonly cache: ClientContext
  /** All that `Outbox.layer` was given to watch. Only the tables of `Outbox.table` among them matter here. */
  readonly rules: ReadonlyArray<Rule>
  /** The PostgreSQL schema in which the migration has installed the outbox. */
  readonly schema: string
  /** Runs a query on the outbox's own pool. */
  readonly query: Session.Session
  /** The SQL client of `Outbox.layer`, which the application may share. */
  readonly sql: SqlClient.SqlClient | undefined
  /** The columns that the triggers record, by the quoted names of the tables. */
  readonly columns: () => ReadonlyMap<string, ReadonlySet<string>>
}

/** Derives the rows of the client's loads until the scope closes. It sends nothing while nothing loads. */
export const start = Effect.fnUntraced(function* ({ cache, columns, query, rules, schema, sql }: Options) {
  const tables = rules.filter(DeclaredTable.isTable)
  if (tables.length === 0) return
  // Watches the client's statements from now on, since a `SET` before the first load may change what a query reads.
  if (sql !== undefined) yield* EffectSql.follow(sql)
  const run = Effect.runForkWith(yield* Effect.withTracerEnabled(Effect.context<never>(), false))
  let [recorded, columnsText, refreshedAt] = [columns(), "", -Infinity]
  const deriver = Derive.make({
    tables,
    columnsOf: (table) => recorded.get(table),
    ask: (text, ...parameters) =>
      Effect.map(query<{ answer: string }>(text, ...parameters), ([row]) => row?.answer ?? ""),
    // The PL/pgSQL function that runs `EXPLAIN` on the application's own connections, without changing their state.
    planFunction: Names.planFunction(schema),
    // A store's caller waits for the derivation, so its queries wait only 100 ms for a connection.
    queueTime: 100,
    // A join needs a further query for the keys of the joined rows. It runs with each load, and is never deferred.
    looksUpEachLoad: true
  })
  // Lets the transactions of a pool that is wrapped in `Outbox.driver` learn which tables their statements may write.
  yield* deriver.followWrites
  let hasCatalog = false
  /** Starts to read the catalog in the background, and gives the fiber. */
  const refresh = () => {
    refreshedAt = RealTime.now()
    recorded = columns()
    const now = JSON.stringify(Array.from(recorded, ([table, names]) => [table, ...names]))
    // If the triggers record other columns than before, the statements on those tables are planned again.
    if (now !== columnsText) deriver.checkPlans()
    columnsText = now
    const done = Effect.map(deriver.refresh, () => {
      hasCatalog = true
      // This only empties the deriver's list of changed definitions, which nothing here needs.
      deriver.takeOutdated()
    })
    // The fiber outlives the request that starts it, so it must not inherit that request's async context.
    return AsyncContext.outside(() => run(Effect.ignore(done)))
  }
  let lastRefresh: ReturnType<typeof refresh> | undefined
  /**
   * Is called when a load begins. It gives the function that derives the load's rows from its statements at the end.
   */
  const begin = (): Derive.Finish => {
    const finish = deriver.begin()
    return (statements, covered) => {
      // An audit always reads the catalog, since a test may have changed its schema a moment ago.
      const isAudited = Audited.auditedOf(cache) !== undefined
      const isDue =
        RealTime.now() - refreshedAt > refreshInterval &&
        (lastRefresh === undefined || lastRefresh.pollUnsafe() !== undefined)
      if (lastRefresh === undefined || isAudited || isDue) lastRefresh = refresh()
      // Other loads wait only until the catalog has been read once.
      if (hasCatalog && !isAudited) return finish(statements, covered)
      return Effect.andThen(RealTime.joinWithin(lastRefresh, isAudited ? timeLimits.audit : timeLimits.startup), () =>
        finish(statements, covered)
      )
    }
  }
  const all = outboxesOf(cache)
  yield* Effect.acquireRelease(
    Effect.sync(() => {
      all.add(begin)
      // From now on, the statements of a resolver's batch count for every load that the batch answers.
      SharedBatches.follow()
      DerivedRows.observers.set(cache, observer)
    }),
    () => Effect.sync(() => all.delete(begin) && all.size === 0 && DerivedRows.observers.delete(cache))
  )
})
