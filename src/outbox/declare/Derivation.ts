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
import type * as Fiber from "effect/Fiber"
import type * as SqlClient from "effect/sql/SqlClient"
import * as Audited from "../../cache/audit/Audited.ts"
import type { Dependencies } from "../../cache/tags/Dependencies.ts"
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

/**
 * A refusal says why derived rows cannot keep a result current. The tables are still known if the load only reads a
 * table that the outbox lacks, or one whose definition has just changed, or if it writes or locks rows.
 */
const refusalsWithKnownTables = ["unlisted", "changed", "writes", "locks"]

/** What an audit is told of a derivation. `doubt` says why the statements may have read further tables. */
const foundOf = ({ ignored, refusal, rows, time, unlisted }: Derive.Derived): DerivedRows.Found => ({
  tables: [...new Set(rows.map(({ table }) => table))],
  unlisted: unlisted.filter((name) => !/^(?:pg_catalog|information_schema)\./.test(name)),
  time,
  ignored,
  doubt: refusal === undefined || refusalsWithKnownTables.includes(refusal.reason) ? undefined : refusal.message
})

/** Nothing is derived in a transaction, since `EXPLAIN` might wait for the very connection that it holds. */
const isInTransaction = ({ refusal }: Recording) => refusal?.reason === "transaction"

/** Leaves the audit what it needs of a load that has ended. `derived` runs only if the audit asks for it. */
const showToAudit = (
  load: Dependencies,
  declared: ReadonlyArray<string>,
  recording: Recording,
  derived: Effect.Effect<ReadonlyArray<Derive.Derived>>
) => {
  const ask = Effect.map(derived, (answers) => answers.map(foundOf))
  const hasStatements = recording.statements.length > 0
  DerivedRows.seen.set(load, { declared, hasStatements, isInTransaction: isInTransaction(recording), ask })
}

/** Makes the running load depend on the derived rows, except those of the tables that it has declared as a whole. */
const dependOn = (answers: ReadonlyArray<Derive.Derived>, wholeTables: ReadonlySet<string>) => {
  // A change of a constraint invalidates no entry, so a table that the planner omits because of one counts as read.
  const rows = answers.flatMap(({ omitted, rows }) => [...rows, ...omitted])
  return DeclaredTable.reads(rows.filter(({ table }) => !wholeTables.has(table)))
}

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
      const [{ statements }, declared, wholeTables] = [recording, [...(load.tables ?? [])], new Set(load.wholeTables)]
      /** The derivation of each outbox, once it has run. The audit then reuses it. */
      let known: ReadonlyArray<Derive.Derived> | undefined
      const derived = Effect.suspend(() =>
        known === undefined
          ? Effect.forEach(finishers, (finish) => finish(statements, wholeTables))
          : Effect.succeed(known)
      )
      if (isAudited) showToAudit(load, declared, recording, derived)
      if (!addsRows || declared.length === 0) return exit
      // A `RequestResolver`'s batch has answered the load, and may have run with another caller's services. The rows
      // behind that answer are unknown, so the value is neither stored nor shared (`isUnguarded`).
      if (recording.hasForeignAnswer) load.isUnguarded = true
      if (statements.length === 0 || isInTransaction(recording) || Exit.hasInterrupts(exit)) return exit
      return Effect.flatMap(derived, (answers) => {
        known = answers
        return Effect.andThen(dependOn(answers, wholeTables), exit)
      })
    })
  })

/** PostgreSQL's catalog, on which the cached query plans rest, is read again after this many milliseconds. */
const refreshInterval = 1000

/**
 * Makes the function that begins a load's derivation, and gives the function that finishes it. That one also keeps the
 * deriver's copy of the catalog fresh. `reloadColumns` updates and gives the columns that the triggers record.
 */
const withFreshCatalog = (
  deriver: Derive.Deriver,
  cache: ClientContext,
  run: (effect: Effect.Effect<void>) => Fiber.Fiber<void>,
  reloadColumns: Options["columns"]
) => {
  let [hasCatalog, columnsText, refreshedAt] = [false, "", -Infinity]
  let lastRefresh: Fiber.Fiber<void> | undefined
  const refresh = () => {
    refreshedAt = RealTime.now()
    const text = JSON.stringify(Array.from(reloadColumns(), ([table, names]) => [table, ...names]))
    // If the triggers record other columns than before, the statements on those tables are planned again.
    if (text !== columnsText) deriver.checkPlans()
    columnsText = text
    const done = Effect.map(deriver.refresh, () => {
      hasCatalog = true
      // This only empties the deriver's list of changed definitions, which nothing here needs.
      deriver.takeOutdated()
    })
    // The fiber outlives the request that starts it, so it must not inherit that request's async context.
    return AsyncContext.outside(() => run(Effect.ignore(done)))
  }
  return (): Derive.Finish => {
    const finish = deriver.begin()
    return (statements, wholeTables) => {
      // An audit always reads the catalog, since a test may have changed its schema a moment ago.
      const isAudited = Audited.auditedOf(cache) !== undefined
      const isDue = RealTime.now() - refreshedAt > refreshInterval && lastRefresh?.pollUnsafe() !== undefined
      if (lastRefresh === undefined || isAudited || isDue) lastRefresh = refresh()
      // Other loads wait only until the catalog has been read once.
      if (hasCatalog && !isAudited) return finish(statements, wholeTables)
      return Effect.andThen(RealTime.joinWithin(lastRefresh, isAudited ? timeLimits.audit : timeLimits.startup), () =>
        finish(statements, wholeTables)
      )
    }
  }
}

export interface Options {
  readonly cache: ClientContext
  /** All that `Outbox.layer` was given to watch. Only the tables of `Outbox.table` among them matter here. */
  readonly rules: ReadonlyArray<Rule>
  /** The PostgreSQL schema in which the migration has installed the outbox. */
  readonly schema: string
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
  let recorded = columns()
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
  const begin = withFreshCatalog(deriver, cache, run, () => {
    recorded = columns()
    return recorded
  })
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
