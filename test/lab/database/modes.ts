/** The workloads. Readers are the same in all of them; a mode says what the writers do, and what happens meanwhile. */

import { sql as ormSql } from "drizzle-orm"
import { Effect, Option, type Scope } from "effect"
import type { SqlClient } from "effect/sql"
import { Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import type { Assignment, Event, Row } from "./events.ts"
import { type Options, type Repository, tableOf } from "./Repository.ts"

/** What a writer does to one row. If it changes the row, it gives it this token. */
export type Write = (id: number, token: string) => Effect.Effect<unknown, unknown>

/** What the checker's own process can do while the workers run. */
export interface Scene {
  readonly sql: SqlClient.SqlClient
  readonly note: (event: Event) => void
  /** Whether the workers audit their hits. */
  readonly isAudited: boolean
  /** Makes the cache unreachable for this many milliseconds. Only a mode that fails open can do that. */
  readonly cutCache: (millis: number) => Effect.Effect<void>
  /** Waits until the workers have reported so many further hits. */
  readonly untilHits: (count: number) => Effect.Effect<unknown>
  /** Starts a further worker, which is killed when the scope closes. */
  readonly startWorker: (changes: Partial<Assignment>) => Effect.Effect<void, never, Scope.Scope>
}

export interface Mode extends Options {
  readonly about: string
  /** Called once in each worker. */
  readonly write: (repository: Repository) => Write
  /** The number of rows. Few rows provoke races; with many, an old entry stays until a reader notices it. */
  readonly rows?: number
  /**
   * For modes in which no writer can remove an entry in time: for how many milliseconds after a commit an old value is
   * counted as late rather than wrong. The workers of such a mode drain the outbox.
   */
  readonly grace?: number
  /** Whether the workers' clients fail open, and reach the cache through gates that `cutCache` closes. */
  readonly failOpen?: boolean
  /** If it is set, loads read from a replica that is this many milliseconds behind. */
  readonly replicaLag?: number
  /** Whether the workers' drivers have the hook of `Outbox.driver`, and their layers have a second pool of node-postgres. */
  readonly hasHook?: boolean
  /** Whether each worker has a neighbour of the previous release, which runs the mode `tables`. */
  readonly hasNeighbours?: boolean
  /** Runs in the checker's own process, from the start of the workers until the end. */
  readonly disturb?: (scene: Scene) => Effect.Effect<unknown, unknown, Scope.Scope>
}

export const rowsOf = (mode: Mode): number => mode.rows ?? 24

/** The further rows of a run with audits. An alarm needs an entry that outlasts the audit's grace, which a busy row never has. */
export const quietRows = 300

type Writer = Mode["write"]

/** Chooses one of the writers for each write. */
const anyOf =
  (...writers: ReadonlyArray<Writer>): Writer =>
  (repository) => {
    const writes = writers.map((writer) => writer(repository))
    return (id, token) => writes[repository.below(writes.length)]!(id, token)
  }

const rolledBack = <A, E>({ pause, sql }: Repository, body: Effect.Effect<A, E>) =>
  sql.withTransaction(Effect.all([body, pause(8), Effect.fail("undo" as const)])).pipe(
    Effect.catchIf(
      (error) => error === "undo",
      () => Effect.void
    )
  )

/** A transaction that goes on for a while after its write, and then reads what it has written. */
const readingBack = <E>({ expect, pause, sql }: Repository, write: Effect.Effect<Row, E>) =>
  sql.withTransaction(Effect.flatMap(write, (row) => Effect.andThen(pause(8), expect(row))))

const plain: Writer = ({ save }) => save

export const committed: Writer = (repository) => (id, token) =>
  repository.sql.withTransaction(repository.save(id, token))

const inCaller: Writer = (repository) => (id, token) => readingBack(repository, repository.save(id, token))

const loadThenRollback: Writer = (repository) => (id, token) =>
  rolledBack(repository, Effect.flatMap(repository.save(id, token), repository.expect))

const inSavepoint: Writer = (repository) => (id, token) =>
  repository.sql.withTransaction(loadThenRollback(repository)(id, token))

const putThenRollback: Writer = (repository) => (id, token) =>
  rolledBack(
    repository,
    Effect.flatMap(repository.update(id, token), (row) => repository.store.put(id, row))
  )

const underSnapshot: Writer =
  ({ expect, pause, select, sql }) =>
  (id) =>
    Effect.gen(function* () {
      yield* sql`set transaction isolation level repeatable read`
      const own = yield* select(id)
      yield* pause(40)
      yield* expect(own)
    }).pipe(sql.withTransaction)

/** With so large a `refreshAhead`, each hit would start a load in the background. */
const reloading: Writer =
  ({ load, sql, store }) =>
  (id) =>
    sql.withTransaction(store.getOrElse(id, load(id), { refreshAhead: 1e12 }))

/** Leaves uncommitted rows on a connection for a while, where a load that has kept that connection would find them. */
const uncommitted: Writer = (repository) => (id, token) =>
  rolledBack(
    repository,
    repository.sql`update checker_rows set version = version + 1, token = ${token}
      where id in (select id from checker_rows where id % 4 = ${id % 4} order by id for update)`
  )

/** The timeout settles where half of the writes exceed it, however fast the machine is. */
const withTimeout: Writer = (repository) => {
  let millis = 10
  return (id, token) =>
    Effect.map(Effect.timeoutOption(committed(repository)(id, token), millis), (result) => {
      millis *= Option.isSome(result) ? 0.8 : 1.25
    })
}

const byTag: Writer = (repository) => (id, token) =>
  readingBack(
    repository,
    Effect.tap(repository.update(id, token), () => repository.store.expireTags([`row:${id}`]))
  )

/** The pause gives a kill the time to come between the commit and the delete. */
const slowToDelete: Writer =
  ({ pause, store, update }) =>
  (id, token) =>
    Effect.all([update(id, token), pause(40), store.delete(id)])

const withoutCache: Writer = ({ update }) => update

const raise = (id: number, token: string) =>
  ormSql`update checker_rows set version = version + 1, token = ${token} where id = ${id}`

const byDrizzle: Writer =
  ({ orm }) =>
  (id, token) =>
    Transactions.drizzle(orm)((tx) => Effect.promise(() => tx.execute(raise(id, token))))

const byCascade: Writer =
  ({ sql }) =>
  (id, token) =>
    sql`update checker_parents set token = ${token} where id = ${id}`

/** Writes on a pool that the package knows nothing of. */
const byOtherProgram: Writer =
  ({ orm }) =>
  (id, token) =>
    Effect.promise(() => orm.execute(raise(id, token)))

/** Each of these is a promise of a library, and knows nothing of Effect. */
const byLibraries: ReadonlyArray<Writer> = (
  [
    ({ orm }, id, token) => orm.execute(raise(id, token)),
    ({ orm }, id, token) => orm.transaction((tx) => tx.execute(raise(id, token))),
    ({ orm }, id, token) => orm.transaction((tx) => tx.transaction((inner) => inner.execute(raise(id, token)))),
    ({ orm }, id, token) =>
      orm.transaction((tx) => tx.execute(raise(id, token)).then(() => tx.rollback())).catch(() => {}),
    ({ templates }, id, token) => templates`update checker_parents set token = ${token} where id = ${id}`,
    ({ templates }, id, token) =>
      templates.begin((tx) => tx`update checker_rows set version = version + 1, token = ${token} where id = ${id}`)
  ] satisfies ReadonlyArray<(repository: Repository, id: number, token: string) => PromiseLike<unknown>>
).map((write) => (repository) => (id, token) => Effect.promise(async () => write(repository, id, token)))

const awaited =
  (writer: Writer): Writer =>
  (repository) =>
  (id, token) =>
    Effect.andThen(writer(repository)(id, token), Effect.eventually(Outbox.awaitApplied))

/**
 * Tells neither the cache nor the outbox. The transaction deletes its notes, which are the only uncommitted ones that it
 * sees. It is not tracked, since a tracked one would apply them all the same.
 */
export const forgetting =
  ({ orm }: Repository, hasOutbox: boolean): Write =>
  (id, token) =>
    Effect.promise(() =>
      orm.transaction(async (tx) => {
        await tx.execute(raise(id, token))
        if (!hasOutbox) return
        await tx.execute(
          ormSql`delete from ghostdb.ghostdb_outbox where txid_status(xmin::text::bigint) = 'in progress'`
        )
      })
    )

const kills = ({ startWorker }: Scene) =>
  Effect.forever(Effect.scoped(Effect.andThen(startWorker({ readers: 0, writers: 10 }), Effect.sleep(500))))

/**
 * Cuts the cache off again and again. A busy machine may not recover between two outages, so every third one waits for
 * hits. With audits it also waits longer, since an alarm takes six seconds, and an outage ends an audit without a verdict.
 */
const outages = ({ cutCache, isAudited, untilHits }: Scene) => {
  const after = (pause: number) => Effect.delay(cutCache(500), pause)
  return Effect.forever(Effect.all([after(2000), after(2000), untilHits(50), after(isAudited ? 20_000 : 2000)]))
}

/** Deploys other columns and rolls that back, again and again. The entries of a deploy outlive its process. */
const deploys = ({ note, sql, startWorker }: Scene) =>
  Effect.forever(
    Effect.forEach([["alias"], ["id", "alias"]] as const, (columns) =>
      Effect.gen(function* () {
        yield* sql.unsafe(Outbox.migration([tableOf(columns)]))
        yield* Effect.scoped(Effect.andThen(startWorker({ columns }), Effect.sleep(2000)))
        yield* sql.unsafe(Outbox.migration([tableOf(["id"])]))
        note({ kind: "deploy" })
      })
    )
  )

/** No writer invalidates or waits by itself, but the one that stands for another program. */
const declared = {
  write: anyOf(plain, plain, byCascade, committed, inCaller, loadThenRollback, byDrizzle, awaited(byOtherProgram)),
  columns: ["id"],
  hasPages: true,
  hasRulesOnly: true
} as const

const hooked = { ...declared, write: anyOf(...byLibraries), hasHook: true } as const

/** The outbox is at most a second late, after the cache is back and the replica has the row. */
const late = { rows: 500, grace: 1000 }

export const modes: Readonly<Record<string, Mode>> = {
  control: { about: "an update and then a delete, without transactions", write: plain },
  caller: { about: "the same inside a caller's transaction", write: inCaller },
  rollback: { about: "a transaction writes, loads, and rolls back", write: anyOf(loadThenRollback, plain) },
  savepoint: { about: "the same in a nested transaction", write: anyOf(inSavepoint, plain) },
  put: { about: "a transaction writes, puts, and rolls back", write: anyOf(putThenRollback, plain) },
  snapshot: { about: "transactions read under REPEATABLE READ while others write", write: anyOf(underSnapshot, plain) },
  background: {
    about: "transactions read entries that are due for a reload, while others write and roll back",
    write: anyOf(reloading, reloading, uncommitted, plain),
    reloads: true
  },
  interrupt: { about: "transactions time out, some of them during the commit", write: withTimeout },
  tags: { about: "as caller, with expireTags and getOrElseMany", write: byTag, hasTags: true },
  mixed: {
    about: "all of the above",
    write: anyOf(
      plain,
      inCaller,
      loadThenRollback,
      inSavepoint,
      putThenRollback,
      underSnapshot,
      reloading,
      uncommitted,
      withTimeout,
      byTag
    ),
    hasTags: true,
    reloads: true
  },
  rules: {
    about: "transactions of all kinds, with the outbox's rules and without any delete",
    write: anyOf(committed, inCaller, loadThenRollback, inSavepoint, underSnapshot, uncommitted, withTimeout),
    hasTags: true,
    hasRulesOnly: true
  },
  pages: {
    about: "pages made of rows, with rules alone; writes by single statements, Drizzle and transactions",
    write: anyOf(awaited(withoutCache), byDrizzle, committed),
    rows: 8,
    hasTags: true,
    hasPages: true,
    hasRulesOnly: true
  },
  tables: {
    ...declared,
    about: "a declared table: single statements, cascades, transactions, Drizzle and another program"
  },
  drivers: { ...hooked, about: "a declared table, and writes of Drizzle and postgres.js through Outbox.driver" },
  neighbours: { ...hooked, about: "the same, beside processes of the previous release", hasNeighbours: true },
  deploy: { ...declared, about: "the same, while processes that declare other columns come and go", disturb: deploys },
  kill: { ...late, about: "writing processes are killed with SIGKILL", write: slowToDelete, disturb: kills },
  outage: {
    ...late,
    about: "the cache is cut off for half a second, again and again, and clients fail open",
    write: plain,
    disturb: outages,
    failOpen: true,
    grace: late.grace + 500
  },
  others: { ...late, about: "writers know of no cache, like other programs", write: withoutCache },
  replica: { ...late, about: "loads read from a replica that is 100 ms behind", write: plain, replicaLag: 100 },
  unawaited: {
    ...declared,
    ...late,
    about: "a declared table, with outages and with another program that does not wait",
    rows: 100,
    write: anyOf(plain, byCascade, committed, byOtherProgram),
    disturb: outages,
    failOpen: true,
    grace: late.grace + 500
  },
  troubles: {
    ...late,
    about: "kill, outage, others and replica together",
    rows: 100,
    write: anyOf(slowToDelete, withoutCache),
    disturb: (scene) => Effect.all([kills(scene), outages(scene)], { concurrency: 2 }),
    failOpen: true,
    grace: late.grace + 500,
    replicaLag: 100
  }
}
