/**
 * Invalidates the cache entries for a transaction's own change records (the rows that triggers write to the outbox
 * table), before a `withTransaction` under `Transactions.track` returns. The triggers list the records in a setting of
 * the transaction. That setting is read before the commit, which unlike a read of the table can neither block nor
 * conflict with another transaction. A transaction whose records are too many for that list waits like any other
 * writer, in `CatchUp.ts`. A rule maps a table's rows to entries, and a layer is one running `Outbox.layer`.
 */

import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as SqlClient from "effect/sql/SqlClient"
import * as BeforeCommit from "../../cache/transactions/BeforeCommit.ts"
import * as Outboxes from "../../cache/transactions/Outboxes.ts"
import { hasCode } from "../../tables/connection/Pool.ts"
import type { CatalogWatch } from "../check/CatalogWatch.ts"
import type { Health } from "../check/Health.ts"
import * as Names from "../declare/Names.ts"
import { tooMany } from "../install/RuleFunction.ts"
import type { AppliedRecords } from "./AppliedRecords.ts"
import { type Change, inOrder, type Outcome, prepare, type Target } from "./Apply.ts"
import { type PreCommitRecord, rowsOf } from "./ChangeRecord.ts"
import * as ClientAddress from "./ClientAddress.ts"
import * as StuckRecords from "./StuckRecords.ts"

export interface Settings {
  readonly sql: SqlClient.SqlClient
  readonly applied: AppliedRecords
  readonly targets: ReadonlyArray<Target>
  readonly watch: CatalogWatch
  readonly health: Health
  readonly stuck: StuckRecords.StuckRecords
  /** If this is true, applied records are not deleted, so that they are applied again when the replicas have them. */
  readonly hasReplicas: boolean
  readonly requestRetry: Effect.Effect<unknown>
  /**
   * Runs after a write that has left no record. With `ignoredColumns`, an update may leave none because an earlier one
   * has written the same value, so this waits for the earlier writers' records.
   */
  readonly withoutRecords: Effect.Effect<unknown>
  /** Waits, as other writers do, until the records in the table are applied for the transactions from this id on. */
  readonly waitFrom: (xid: number) => Outboxes.WriteWait
}

type ListItem = readonly [rule: string, id: string, data: unknown]

interface OwnChange extends Change {
  readonly records: ReadonlyArray<{ readonly key: PreCommitRecord; readonly rows: ReadonlyArray<string> }>
}

/** A layer that takes part in the query which reads a transaction's list of records before its commit. */
interface CommitListener {
  /** The schemas that the layer's outbox may be in, since a migration may have moved it unnoticed. */
  readonly candidateSchemas: ReadonlyArray<string>
  readonly apply: (lists: ReadonlyMap<string, string>, xid: string, isCommitted: boolean) => Effect.Effect<void>
}

const wasAborted = (error: unknown) => hasCode(error, /^25P02$/)

/** Reads the lists of the transaction that runs on `sql`, and gives them to the listeners after its end. */
const readLists = (sql: SqlClient.SqlClient, listeners: ReadonlyArray<CommitListener>): BeforeCommit.Step => {
  const schemas = [...new Set(listeners.flatMap(({ candidateSchemas }) => candidateSchemas))]
  const settings = schemas.map((schema, at) => `current_setting('${Names.recordsSetting(schema)}', true) as list${at}`)
  const text = `select txid_current_if_assigned()::text as xid, ${settings.join(", ")}`
  return sql
    .withoutTransforms()
    .unsafe<Readonly<Record<string, string | null>>>(text)
    .unprepared.pipe(
      Effect.map(([row]) => {
        const xid = row?.xid
        if (!xid) return undefined
        const lists = new Map(schemas.map((schema, at) => [schema, row[`list${at}`] ?? ""]))
        return (isCommitted: boolean) =>
          Effect.forEach(listeners, ({ apply }) => apply(lists, xid, isCommitted), { discard: true })
      }),
      // A query that fails, as when it is cancelled, aborts the transaction, whose `COMMIT` would then roll back
      // without an error. So the caller gets the failure, unless its own statement has aborted the transaction before.
      Effect.catchIf(wasAborted, () => Effect.succeed(undefined))
    )
}

/** The outbox layers on each SQL client. They share one query before each commit. */
const commitListeners = new WeakMap<SqlClient.SqlClient, Set<CommitListener>>()

/**
 * Listens to the transactions of a layer's own SQL client until the scope closes, and gives the function that makes the
 * step before the commit for any other SQL client.
 */
const listen = Effect.fnUntraced(function* (sql: SqlClient.SqlClient, listener: CommitListener) {
  const all = commitListeners.get(sql) ?? new Set()
  commitListeners.set(sql, all)
  yield* Effect.acquireRelease(
    Effect.sync(() => all.add(listener)),
    () => Effect.sync(() => all.delete(listener))
  )
  const skip: BeforeCommit.Step = Effect.succeed(undefined)
  yield* BeforeCommit.add(
    sql,
    // The first listener reads the lists for all.
    Effect.suspend(() => ([...all][0] === listener ? readLists(sql, [...all]) : skip))
  )
  return (other: SqlClient.SqlClient) => Effect.suspend(() => (all.has(listener) ? readLists(other, [listener]) : skip))
})

/** The changes in a transaction's list, which is a series of `,[rule, id, data]`, in the order of the rules. */
const changesOf = (list: string, targets: ReadonlyArray<Target>): ReadonlyArray<OwnChange> => {
  const listed: ReadonlyArray<ListItem> = JSON.parse(`[${list.slice(list.indexOf(",") + 1)}]`)
  return targets.flatMap((target) => {
    const records = listed.flatMap(([rule, id, data]) =>
      rule === target.rule.name ? [{ key: { id, rule, data }, rows: rowsOf(data) }] : []
    )
    return records.length === 0 ? [] : [{ target, records, rows: records.flatMap(({ rows }) => rows) }]
  })
}

/** Applies transactions' own records until the scope closes. What fails is left to the polls of the outbox table. */
export const start = Effect.fnUntraced(function* (
  settings: Settings
): Effect.fn.Return<Outboxes.Outbox["beforeCommit"], never, Scope.Scope> {
  const { applied, hasReplicas, health, requestRetry, sql, stuck, targets, waitFrom, watch, withoutRecords } = settings

  const giveUp = (cause: Cause.Cause<unknown>) =>
    Effect.as(
      Effect.andThen(health.failed("a transaction's invalidations are left to the next poll", cause), requestRetry),
      false
    )

  /** Applies one rule's records, and says whether the cache was reached. Unless `isFinal`, they stay in the table. */
  const settle = Effect.fnUntraced(function* (
    { records, target }: OwnChange,
    applying: Effect.Effect<Outcome>,
    isFinal: boolean
  ) {
    const { outage, rejected, waiting } = yield* applying
    const done = records.filter(({ rows }) => isFinal && rows.every((row) => !waiting.has(row) && !rejected.has(row)))
    yield* applied.deleteLater(done.map(({ key }) => key))
    if (done.length < records.length) yield* requestRetry
    yield* health.count(target.rule.name, "applied", done.flatMap(({ rows }) => rows).length)
    return outage === undefined
  })

  /** Makes reads miss while a transaction's records are not applied. `queues` limits that to some rules' tables. */
  const markStuck = (xid: string, isCommitted: boolean, queues?: ReadonlyArray<string>) =>
    isCommitted ? Effect.sync(() => stuck.add(StuckRecords.rangeOf([xid]), queues)) : Effect.void

  /** Applies an ended transaction's records. They stay in the table if its `COMMIT` failed, as it may yet commit. */
  const applyLists = Effect.fnUntraced(function* (
    lists: ReadonlyMap<string, string>,
    xid: string,
    isCommitted: boolean
  ) {
    // The database is awake, so the periodic checks of the outbox's installation may run.
    yield* watch.used
    const hasMoved = watch.candidateSchemas.some((schema) => schema !== watch.current().schema && lists.get(schema))
    if (hasMoved) yield* watch.checkIfChanged
    const list = lists.get(watch.current().schema)
    if (!list) return isCommitted ? yield* withoutRecords : undefined
    if (list.startsWith(tooMany)) return yield* Outboxes.afterWrite(waitFrom(Number(xid)), isCommitted)
    // Rules are applied in order, since values may be computed from those of earlier rules. After an outage, the rest
    // run concurrently (`isInOrder` is false), and their records stay, to be applied again in order.
    yield* inOrder(yield* prepare(changesOf(list, targets)), ([change, applying], isInOrder) =>
      settle(change, applying, isInOrder && isCommitted && !hasReplicas).pipe(
        Effect.catchCause(giveUp),
        Effect.tap((isDone) => (isDone ? Effect.void : markStuck(xid, isCommitted, [change.target.rule.name])))
      )
    )
  })

  const applyOwn: CommitListener["apply"] = (lists, xid, isCommitted) =>
    applyLists(lists, xid, isCommitted).pipe(
      Effect.catchCause((cause) => Effect.andThen(giveUp(cause), markStuck(xid, isCommitted))),
      Effect.asVoid
    )
  const stepFor = yield* listen(sql, { candidateSchemas: watch.candidateSchemas, apply: applyOwn })
  const hasSameAddress = ClientAddress.sameAs(sql)
  // The cast is safe, because only a `PgClient` has an address.
  return (client) => (hasSameAddress(client) ? stepFor(client as SqlClient.SqlClient) : undefined)
})
