/**
 * Invalidates a declared table when its marks change. A mark is a text that changes when a change of the table may have
 * left no note. The cache keeps the marks under which its entries were made, since no process may have seen the change.
 *
 * A process compares with the cache only at its start, and when it has seen a mark change itself. So processes that
 * disagree, as those of two databases do, cannot keep invalidating each other.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as PendingRemovals from "../../../cache/flight/PendingRemovals.ts"
import * as TagVersions from "../../../cache/tags/TagVersions.ts"
import type { Backend } from "../../../core/backend/Backend.ts"
import * as Batch from "../../../core/backend/Batch.ts"
import { ttlForServer } from "../../../core/model/Ttl.ts"
import * as Fibers from "../../../core/runtime/Fibers.ts"
import * as Later from "../../../core/runtime/Later.ts"
import * as RealTime from "../../../tables/connection/RealTime.ts"
import type { Health } from "../Health.ts"
import * as CacheMarks from "./CacheMarks.ts"
import { type Mark, matches } from "./Mark.ts"

/** A mark stays in the cache for this many milliseconds after the last process has renewed it. */
const lifetime = 30 * 86_400_000

/** The pause between renewals, in milliseconds. It is short because a server may also evict or lose a mark. */
const renewalPause = 60_000

/**
 * The pause after the cache has failed or restarted, in milliseconds. After a restart, it also lets the reads that have
 * waited for the server end while their tables are hidden.
 */
const retryDelay = 200

const stateChangedMessage =
  "GhostDB outbox: declared tables are invalidated, because the database, their columns or their triggers have changed since their values were cached, or another cache has got their changes. If each start says so, several databases share this cache: give each its own prefix on Redis, or other nodes"

const restartMessage =
  "GhostDB outbox: declared tables are invalidated, because Redis has restarted from a snapshot, which may have old values"

const ringMessage =
  "GhostDB outbox: declared tables are invalidated, because the list of nodes has changed, and keys that have moved may have old values"

/** What a check of the catalog has found out about one declared table. */
export interface TableState {
  /** The keys of the table's tags. Each reader of the table has one of these tags. */
  readonly tags: ReadonlyArray<string>
  readonly marks: ReadonlyArray<Mark>
  /** False while the table's changes may not reach this cache. */
  readonly isReliable: boolean
  /** A guest only hides the table. If it is mistaken, an invalidation would cost the holder its entries. */
  readonly isGuest?: boolean
}

/**
 * How the database of a check relates to that of the check before.
 *
 * - `"in place"`: the earlier one was gone when this one came. If the cache has the new marks, another process has
 *   invalidated the table, and nobody has stored an old value since.
 * - `"moved"`: both may have run at once, so this process may have stored old values after such an invalidation.
 * - `"rewound"`: commits are lost, whether or not the marks show it.
 */
export type Change = "in place" | "moved" | "rewound"

export interface Settings {
  /** The back end of the cache, which must not fail open. */
  readonly backend: Backend
  readonly health: Health
  /** What the layer has found at its start. */
  readonly tableStates: ReadonlyArray<TableState>
}

export interface Reconciler {
  /**
   * Waits until the stored marks have been compared, and the tables whose marks differ are invalidated. It then runs
   * `backlog`, which applies the waiting notes. Until that ends, this process's reads of the tables' entries miss.
   */
  readonly start: (backlog: Effect.Effect<unknown>) => Effect.Effect<void>
  /**
   * Takes the table states of a later check, in the same order. It makes one attempt to invalidate the tables that are
   * unreliable or whose marks have changed; a failure is retried in the background.
   */
  readonly update: (tableStates: ReadonlyArray<TableState>, change?: Change) => Effect.Effect<void>
}

/**
 * A declared table. While its entries may be old, its tags are listed in `PendingRemovals`, so this process's reads of
 * these entries miss.
 */
interface Table extends PendingRemovals.Sender {
  tableState: TableState
  isGuest: boolean
  /** The next step: compare the marks with those in the cache, expire the table's tags, or store the marks. */
  step: "compare" | "invalidate" | "record" | "done"
}

const isSettled = ({ step }: Table) => step === "record" || step === "done"

const valueIn = ({ marks }: TableState, { key }: Mark) => marks.find((mark) => mark.key === key)?.value

const isSame = (earlier: TableState, later: TableState) =>
  later.marks.every((mark) => mark.value === valueIn(earlier, mark))

const keepsEntries = (earlier: TableState, later: TableState) =>
  later.isReliable && later.marks.every((mark) => matches(mark, valueIn(earlier, mark)))

/**
 * Lets the marks that this process has seen change accept no other value. Only their own values in the cache show that
 * another process has dealt with that change.
 */
const withExactChanges = (earlier: TableState, later: TableState): TableState => ({
  ...later,
  marks: later.marks.map((mark) =>
    matches(mark, valueIn(earlier, mark)) ? mark : { key: mark.key, value: mark.value }
  )
})

/** Makes the service that compares, stores and renews the marks. It works until the scope closes. */
export const make = Effect.fnUntraced(function* ({
  backend,
  tableStates,
  health
}: Settings): Effect.fn.Return<Reconciler, never, Scope.Scope> {
  const unsent = PendingRemovals.of(backend.context)
  const tables = tableStates.map(
    (tableState): Table => ({
      tableState,
      isGuest: tableState.isGuest === true,
      step: tableState.isReliable ? "compare" : "invalidate",
      ...PendingRemovals.withoutRetries()
    })
  )
  let phase: "starting" | "running" | "closed" = "starting"
  const isCompared = yield* Latch.make(false)
  const publish = () => {
    if (tables.every(isSettled)) Later.open(isCompared)
    for (const table of tables) {
      const mayBeStale = phase === "starting" || !isSettled(table) || !table.tableState.isReliable || table.isGuest
      for (const key of table.tableState.tags) unsent[mayBeStale && phase !== "closed" ? "add" : "delete"](key, table)
    }
  }
  yield* Effect.acquireRelease(Effect.sync(publish), () =>
    Effect.sync(() => {
      phase = "closed"
      publish()
    })
  )

  /** The values that the cache has under the keys of these marks. */
  const read = Effect.fnUntraced(function* (marks: ReadonlyArray<Mark>) {
    const keys = [...new Set(marks.map(({ key }) => key))]
    const reads = yield* Effect.fromResult(Result.all(yield* backend.getMany(keys, { fresh: true })))
    return Batch.zip(
      keys,
      reads.map((read) => (read._tag === "Hit" ? read.value : undefined))
    )
  })

  const write = (marks: ReadonlyArray<Mark>) => {
    const entries = new Map(marks.map((mark) => [mark.key, { ...mark, ttl: ttlForServer(lifetime) }]))
    return Effect.flatMap(backend.put([...entries.values()]), (answers) => Effect.fromResult(Result.all(answers)))
  }

  const restartMarksOf = ({ tags: [tag = ""] }: TableState) => CacheMarks.ofRestarts(backend.context, tag)
  const ringMarksOf = ({ tags: [tag = ""] }: TableState) => CacheMarks.ofRing(backend.context, tag)
  const marksOf = (some: ReadonlyArray<TableState>) =>
    some.flatMap((one) => [...one.marks, ...restartMarksOf(one), ...ringMarksOf(one)])
  const tagsOf = (some: ReadonlyArray<TableState>) => [...new Set(some.flatMap(({ tags }) => tags))]

  const isUnfinished = yield* Latch.make(false)
  let hasUnloggedMove = false
  yield* CacheMarks.onChange(backend.context, (haveKeysMoved) => {
    hasUnloggedMove ||= haveKeysMoved
    for (const table of tables) {
      // The state is replaced by a copy, so that a step which began before the change does not count.
      table.tableState = { ...table.tableState }
      table.step = haveKeysMoved || table.step === "invalidate" ? "invalidate" : "compare"
    }
    publish()
    Later.open(isUnfinished)
  })

  /**
   * Runs `work` for the tables that are at `step`, and moves each to the step that `next` returns. A table whose
   * state `update` has replaced meanwhile keeps the step that `update` has set.
   */
  const runStep = Effect.fnUntraced(function* <A, E>(
    step: Table["step"],
    work: (some: ReadonlyArray<TableState>) => Effect.Effect<A, E>,
    next: (tableState: TableState, result: A) => Table["step"]
  ) {
    const due = tables.filter((table) => table.step === step).map((table) => [table, table.tableState] as const)
    if (due.length === 0) return
    const result = yield* work(due.map(([, tableState]) => tableState))
    for (const [table, tableState] of due) if (table.tableState === tableState) table.step = next(tableState, result)
    publish()
  })

  const compare = runStep(
    "compare",
    // With a near cache, the tags are also read from the server: another process may just have invalidated the table,
    // and the near cache would hear of that too late.
    (some) =>
      read(marksOf(some)).pipe(
        Effect.tap(backend.isNear ? TagVersions.read(backend, tagsOf(some), true) : Effect.void),
        Effect.tap((stored) => {
          const differs = some
            .flatMap(({ marks }) => marks)
            .some((mark) => !matches(mark, stored.get(mark.key) ?? mark.value))
          if (differs) return Effect.logInfo(stateChangedMessage)
          const hasMoved = some.flatMap(ringMarksOf).some((mark) => !matches(mark, stored.get(mark.key)))
          if (hasMoved) return Effect.logInfo(ringMessage)
          const isFirst = some.flatMap(restartMarksOf).some(({ key }) => stored.get(key) === undefined)
          return isFirst ? Effect.logInfo(restartMessage) : Effect.void
        })
      ),
    (tableState, stored) =>
      marksOf([tableState]).every((mark) => matches(mark, stored.get(mark.key))) ? "record" : "invalidate"
  )
  const invalidate = runStep(
    "invalidate",
    (some) => {
      const logged = hasUnloggedMove ? Effect.logInfo(ringMessage) : Effect.void
      hasUnloggedMove = false
      return Effect.andThen(logged, TagVersions.expire(backend, tagsOf(some)))
    },
    () => "record"
  )
  const record = runStep(
    "record",
    (some) => write(marksOf(some)),
    () => "done"
  )

  const mutex = Semaphore.makeUnsafe(1)
  const warn = (cause: Cause.Cause<unknown>) =>
    health.warn(
      "the cache cannot be compared with the database, so values that read a table may miss",
      Cause.pretty(cause)
    )
  const settle = mutex.withPermits(1)(
    Effect.catchCause(Effect.asVoid(Effect.all([compare, invalidate, record])), (cause) =>
      Effect.andThen(warn(cause), isUnfinished.open)
    )
  )

  /**
   * Renews the marks in the cache. A mark that another process has replaced is left alone, since that process may
   * know better.
   */
  const renew = Effect.gen(function* () {
    const marks = marksOf(tables.filter(({ step }) => step === "done").map(({ tableState }) => tableState))
    if (marks.length === 0) return
    const stored = yield* read(marks)
    const own = marks.filter(({ key, value }) => (stored.get(key) ?? value) === value)
    if (own.length > 0) yield* write(own)
  })

  const loops: ReadonlyArray<Effect.Effect<unknown>> = [
    Effect.all([isUnfinished.await, RealTime.sleep(retryDelay), isUnfinished.close, settle]),
    // A renewal that fails costs a miss at most.
    Effect.all([Effect.sleep(renewalPause), Effect.exit(mutex.withPermits(1)(renew))])
  ]
  for (const loop of tables.length === 0 ? [] : loops) {
    yield* Fibers.forkScoped(Effect.withTracerEnabled(Effect.forever(loop), false))
  }

  return {
    start: Effect.fnUntraced(function* (backlog) {
      yield* Effect.all([settle, isCompared.await, backlog])
      if (phase === "starting") phase = "running"
      publish()
    }),
    update: (later, change = "moved") =>
      Effect.suspend(() => {
        for (const [table, { isGuest }] of Batch.zip(tables, later)) table.isGuest = isGuest === true
        // An unreliable table is invalidated at each check, since other processes may store its values until their
        // next check.
        const changed = [...Batch.zip(tables, later)].filter(
          ([{ tableState }, next]) => change === "rewound" || !next.isReliable || !isSame(tableState, next)
        )
        for (const [table, next] of changed) {
          if (change !== "rewound" && keepsEntries(table.tableState, next)) {
            // A table with a pending step keeps its marks until a later check.
            if (isSettled(table)) Object.assign(table, { tableState: next, step: "record" })
            continue
          }
          const tableState = withExactChanges(table.tableState, next)
          const mayBeDone = change === "in place" && tableState.isReliable && table.step !== "invalidate"
          Object.assign(table, { tableState, step: mayBeDone ? "compare" : "invalidate" })
        }
        publish()
        return changed.length === 0 ? Effect.void : settle
      })
  }
})
