/**
 * Applies the notes of a tracked transaction before it returns. The triggers list them in a setting of the transaction.
 * Reading that before the commit cannot fail, wait, or conflict with another transaction, as a read of the table could.
 */
import type * as SqlClient from "@effect/sql/SqlClient"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as BeforeCommit from "../cache/transactions/BeforeCommit.js"
import * as Fibers from "../runtime/Fibers.js"
import { apply, type Target } from "./Apply.js"
import type { Health } from "./Health.js"
import * as Names from "./Names.js"
import { tooMany } from "./Noter.js"
import * as Notes from "./Notes.js"

/** The pause after applied notes were deleted, in milliseconds, so that many transactions share the next query. */
const deletePause = 20

export interface Settings {
  readonly sql: SqlClient.SqlClient
  readonly targets: ReadonlyArray<Target>
  readonly schema: () => string
  readonly notes: () => Notes.Notes
  readonly health: Health
  /** With replicas the notes stay, to be applied again when the replicas have them. */
  readonly hasReplicas: boolean
}

type Listed = readonly [rule: string, id: string, data: unknown]

interface OwnNote {
  readonly key: Notes.Own
  readonly rows: ReadonlyArray<string>
}

/** One layer, as the query before a commit sees it. */
interface Follower {
  readonly schema: () => string
  readonly apply: (list: string, xid: string, isCommitted: boolean) => Effect.Effect<void>
}

/** The layers of each client, which share one query. */
const followers = /* @__PURE__ */ new WeakMap<SqlClient.SqlClient, Set<Follower>>()

const follow = (sql: SqlClient.SqlClient, follower: Follower) =>
  Effect.gen(function* () {
    const all = followers.get(sql) ?? new Set()
    followers.set(sql, all)
    yield* Effect.acquireRelease(
      Effect.sync(() => all.add(follower)),
      () => Effect.sync(() => all.delete(follower))
    )
    const step = Effect.gen(function* () {
      const current = [...all]
      if (current[0] !== follower) return undefined
      const lists = current.map(({ schema }, at) => `current_setting('${Names.ownNotes(schema())}', true) as list${at}`)
      const [row] = yield* sql
        .withoutTransforms()
        .unsafe<Readonly<Record<string, string | null>>>(
          `select txid_current_if_assigned()::text as xid, ${lists.join(", ")}`
        ).unprepared
      const xid = row?.xid
      if (!xid) return undefined
      return (isCommitted: boolean) =>
        Effect.forEach(current, ({ apply }, at) => apply(row[`list${at}`] ?? "", xid, isCommitted), { discard: true })
    })
    // The query fails only in a transaction that has failed already, which its commit reports.
    yield* BeforeCommit.add(
      sql,
      Effect.orElseSucceed(step, () => undefined)
    )
  })

/** Splits notes into batches by their numbers of rows. */
const batchesOf = (notes: ReadonlyArray<Notes.Key & { readonly size: string }>) => {
  const batches: Array<Array<Notes.Key>> = []
  let rows = Infinity
  for (const note of notes) {
    if (rows >= Notes.batchSize) {
      batches.push([])
      rows = 0
    }
    batches.at(-1)?.push(note)
    rows += Number(note.size)
  }
  return batches
}

/** Works until the scope closes. Whatever it fails to do is left to the loop that drains the outbox. */
export const start = (settings: Settings): Effect.Effect<void, never, Scope.Scope> =>
  Effect.gen(function* () {
    const { hasReplicas, health, notes, schema, sql, targets } = settings
    const applied: Array<Notes.Own> = []
    const hasApplied = yield* Effect.makeLatch(false)

    /** Tells whether the cache could be reached. A commit that has failed may still happen, so its notes must stay. */
    const applyAll = (target: Target, own: ReadonlyArray<OwnNote>, isCommitted: boolean) =>
      Effect.gen(function* () {
        const { outage, rejected, waiting } = yield* apply(
          target,
          own.flatMap(({ rows }) => rows)
        )
        if (isCommitted && !hasReplicas) {
          const done = own.filter(({ rows }) => rows.every((row) => !waiting.has(row) && !rejected.has(row)))
          for (const { key } of done) applied.push(key)
          yield* hasApplied.open
          yield* health.count(target.rule.name, "applied", done.flatMap(({ rows }) => rows).length)
        }
        return outage === undefined
      })

    const fromList = (list: string, isCommitted: boolean) => (target: Target) =>
      Effect.suspend(() => {
        const listed: ReadonlyArray<Listed> = JSON.parse(`[${list.slice(list.indexOf(",") + 1)}]`)
        const own = listed.flatMap(([rule, id, data]) =>
          rule === target.rule.name ? [{ key: { id, rule, data }, rows: Notes.rowsOf(data) }] : []
        )
        return own.length === 0 ? Effect.void : Effect.asVoid(applyAll(target, own, isCommitted))
      })

    /** A note that is gone has been applied by another process. In an outage, each batch would wait for the deadline. */
    const fromTable = (xid: string) => (target: Target) =>
      Effect.gen(function* () {
        const rule = target.rule.name
        for (const batch of batchesOf(yield* notes().writtenBy(xid, rule))) {
          const own = (yield* notes().read(batch)).map(({ id, noted, rows }) => ({ key: { id, rule, noted }, rows }))
          if (!(yield* applyAll(target, own, true))) return
        }
      })

    const deleteApplied = Effect.suspend(() => {
      const own = applied.splice(0)
      return own.length === 0 ? Effect.void : notes().removeOwn(own)
    }).pipe(Effect.catchAllCause((cause) => health.failed("applied notes cannot be deleted", cause)))

    yield* Effect.addFinalizer(() => deleteApplied)
    yield* Effect.all([hasApplied.await, hasApplied.close, deleteApplied, Effect.sleep(deletePause)]).pipe(
      Effect.forever,
      Effect.withTracerEnabled(false),
      Fibers.forkScoped
    )
    const applyOwn: Follower["apply"] = (list, xid, isCommitted) => {
      const applyTo: (target: Target) => Effect.Effect<void, unknown> = list.startsWith(tooMany)
        ? fromTable(xid)
        : fromList(list, isCommitted)
      return Effect.forEach(
        list === "" ? [] : targets,
        (target) =>
          Effect.catchAllCause(applyTo(target), (cause) =>
            health.failed("a transaction's own notes are left to the next poll", cause)
          ),
        { concurrency: "unbounded", discard: true }
      )
    }
    yield* follow(sql, { schema, apply: applyOwn })
  })
