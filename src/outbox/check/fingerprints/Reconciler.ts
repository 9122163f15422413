/**
 * Invalidates all cache entries that depend on a table of `Outbox.table` when the table's fingerprints change. A
 * fingerprint is a text that changes when a change of the table may have escaped the outbox's triggers, as after a
 * restore or while a trigger was disabled. The cache keeps the fingerprints under which its entries were made, since no
 * process may have seen the change. A fingerprint also **matches** the other values that it `accepts`: that of a
 * table's columns accepts the value from before a column was added, which outdates no entry.
 *
 * A process compares with the cache only at its start, and when it has seen a fingerprint change itself. So processes
 * that disagree, as those of two databases do, cannot keep invalidating each other.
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
import * as CacheFingerprints from "./CacheFingerprints.ts"
import { type Fingerprint, matches } from "./Fingerprint.ts"

/** A fingerprint stays in the cache for this many milliseconds after the last process has renewed it. */
const lifetime = 30 * 86_400_000

/** The pause between renewals, in milliseconds. It is short because a server may also evict or lose a fingerprint. */
const renewalPause = 60_000

/**
 * The pause after the cache has failed or restarted, in milliseconds. After a restart, it also lets the reads that have
 * waited for the server end while reads of their tables still miss.
 */
const retryDelay = 200

const stateChangedMessage =
  "GhostDB outbox: declared tables are invalidated, because the database, their columns or their triggers have changed since their values were cached, or another cache has got their changes. If each start says so, several databases share this cache: give each its own prefix on Redis, or other nodes"

const restartMessage =
  "GhostDB outbox: declared tables are invalidated, because Redis has restarted from a snapshot, which may have old values"

const ringMessage =
  "GhostDB outbox: declared tables are invalidated, because the list of nodes has changed, and keys that have moved may have old values"

export interface TableState {
  /** The keys of the table's tags. Each reader of the table has one of these tags. */
  readonly tags: ReadonlyArray<string>
  readonly fingerprints: ReadonlyArray<Fingerprint>
  /** False while the table's changes may not reach this cache. */
  readonly isReliable: boolean
  /**
   * Whether another cache gets the table's changes. This process then only makes its own reads miss, and invalidates
   * nothing: it may be mistaken, and share the owner's cache after all.
   */
  readonly isNonOwner?: boolean
}

/**
 * How the database of a check relates to that of the check before.
 *
 * - `"in place"`: the earlier one was gone when this one came. If the cache has the new fingerprints, another process
 *   has invalidated the table, and nobody has stored an old value since.
 * - `"moved"`: this process may have stored old values after such an invalidation, as when both have run at once.
 * - `"rewound"`: commits are lost, whether or not the fingerprints show it.
 */
export type Change = "in place" | "moved" | "rewound"

export interface Settings {
  /** The back end of the cache, which must not fail open. */
  readonly backend: Backend
  readonly health: Health
  /** What `Outbox.layer` has found at its start. */
  readonly tableStates: ReadonlyArray<TableState>
}

export interface Reconciler {
  /**
   * Waits until the stored fingerprints have been compared, and the tables whose fingerprints differ are invalidated.
   * It then runs `backlog`, which invalidates the changes that the triggers have logged. Until that ends, this
   * process's reads of the tables' entries miss.
   */
  readonly start: (backlog: Effect.Effect<unknown>) => Effect.Effect<void>
  /**
   * Takes the table states of a later check, in the same order. It makes one attempt to invalidate the tables that are
   * unreliable or whose fingerprints have changed; a failure is retried in the background.
   */
  readonly update: (tableStates: ReadonlyArray<TableState>, change?: Change) => Effect.Effect<void>
}

/** A declared table. While its entries may be old, its tags are in `PendingRemovals`, so reads of them miss here. */
interface Table extends PendingRemovals.Sender {
  tableState: TableState
  isNonOwner: boolean
  /** The next step: compare its fingerprints with the cache's, expire its tags, or store its fingerprints. */
  step: "compare" | "invalidate" | "store" | "done"
}

const isSettled = ({ step }: Table) => step === "store" || step === "done"

const valueIn = ({ fingerprints }: TableState, { key }: Fingerprint) =>
  fingerprints.find((fingerprint) => fingerprint.key === key)?.value

const hasSameValues = (earlier: TableState, later: TableState) =>
  later.fingerprints.every((fingerprint) => fingerprint.value === valueIn(earlier, fingerprint))

/** Whether the entries that were made under the earlier state are valid under the later one. */
const keepsEntries = (earlier: TableState, later: TableState) =>
  later.isReliable && later.fingerprints.every((fingerprint) => matches(fingerprint, valueIn(earlier, fingerprint)))

/**
 * Removes `accepts` from the fingerprints that this process has seen change: only their exact new values in the cache
 * show that another process has dealt with that change.
 */
const withExactChanges = (earlier: TableState, later: TableState): TableState => ({
  ...later,
  fingerprints: later.fingerprints.map((fingerprint) =>
    matches(fingerprint, valueIn(earlier, fingerprint))
      ? fingerprint
      : { key: fingerprint.key, value: fingerprint.value }
  )
})

/** Moves a table to a later state, and chooses its next step. A due invalidation stays due. */
const advance = (table: Table, later: TableState, change: Change) => {
  if (change !== "rewound" && keepsEntries(table.tableState, later)) {
    // A table with a pending step keeps its fingerprints until a later check.
    if (isSettled(table)) Object.assign(table, { tableState: later, step: "store" })
    return
  }
  const mayRelyOnOthers = change === "in place" && later.isReliable && table.step !== "invalidate"
  table.tableState = withExactChanges(table.tableState, later)
  table.step = mayRelyOnOthers ? "compare" : "invalidate"
}

export const make = Effect.fnUntraced(function* ({
  backend,
  tableStates,
  health
}: Settings): Effect.fn.Return<Reconciler, never, Scope.Scope> {
  const pendingRemovals = PendingRemovals.of(backend.context)
  const tables = tableStates.map(
    (tableState): Table => ({
      tableState,
      isNonOwner: tableState.isNonOwner === true,
      step: tableState.isReliable ? "compare" : "invalidate",
      ...PendingRemovals.withoutRetries()
    })
  )
  let phase: "starting" | "running" | "closed" = "starting"
  const isCompared = yield* Latch.make(false)
  /** Makes this process's reads of the tables that may be stale miss, and lets those of the others hit. */
  const updateMisses = () => {
    if (tables.every(isSettled)) Later.open(isCompared)
    for (const table of tables) {
      const mayBeStale = phase === "starting" || !isSettled(table) || !table.tableState.isReliable || table.isNonOwner
      for (const key of table.tableState.tags)
        pendingRemovals[mayBeStale && phase !== "closed" ? "add" : "delete"](key, table)
    }
  }
  yield* Effect.acquireRelease(Effect.sync(updateMisses), () =>
    Effect.sync(() => {
      phase = "closed"
      updateMisses()
    })
  )

  const read = Effect.fnUntraced(function* (fingerprints: ReadonlyArray<Fingerprint>) {
    const keys = [...new Set(fingerprints.map(({ key }) => key))]
    const reads = yield* Effect.fromResult(Result.all(yield* backend.getMany(keys, { fresh: true })))
    return Batch.zip(
      keys,
      reads.map((read) => (read._tag === "Hit" ? read.value : undefined))
    )
  })

  const write = (fingerprints: ReadonlyArray<Fingerprint>) => {
    const entries = new Map(
      fingerprints.map((fingerprint) => [fingerprint.key, { ...fingerprint, ttl: ttlForServer(lifetime) }])
    )
    return Effect.flatMap(backend.put([...entries.values()]), (answers) => Effect.fromResult(Result.all(answers)))
  }

  // The cache itself can bring old values back, so a table also has fingerprints for Redis's restarts from a snapshot,
  // and for the hash ring of GhostDB's nodes.
  const restartFingerprintsOf = ({ tags: [tag = ""] }: TableState) => CacheFingerprints.ofRestarts(backend.context, tag)
  const ringFingerprintsOf = ({ tags: [tag = ""] }: TableState) => CacheFingerprints.ofRing(backend.context, tag)
  const fingerprintsOf = (some: ReadonlyArray<TableState>) =>
    some.flatMap((one) => [...one.fingerprints, ...restartFingerprintsOf(one), ...ringFingerprintsOf(one)])
  const tagsOf = (some: ReadonlyArray<TableState>) => [...new Set(some.flatMap(({ tags }) => tags))]

  const isUnfinished = yield* Latch.make(false)
  let hasUnloggedMove = false
  yield* CacheFingerprints.onChange(backend.context, (haveKeysMoved) => {
    hasUnloggedMove ||= haveKeysMoved
    for (const table of tables) {
      // The state is replaced by a copy, so that a step which began before the change does not count.
      table.tableState = { ...table.tableState }
      table.step = haveKeysMoved || table.step === "invalidate" ? "invalidate" : "compare"
    }
    updateMisses()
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
    updateMisses()
  })

  /** Logs why tables will be invalidated, if the cache's fingerprints show it. Missing ones of the database do not. */
  const logDifference = (some: ReadonlyArray<TableState>, stored: ReadonlyMap<string, unknown>) => {
    const ofDatabase = some.flatMap(({ fingerprints }) => fingerprints)
    if (ofDatabase.some((one) => !matches(one, stored.get(one.key) ?? one.value)))
      return Effect.logInfo(stateChangedMessage)
    if (some.flatMap(ringFingerprintsOf).some((one) => !matches(one, stored.get(one.key))))
      return Effect.logInfo(ringMessage)
    // A restart's fingerprint is missing until a process has invalidated the table for it.
    const hasNewRestart = some.flatMap(restartFingerprintsOf).some(({ key }) => stored.get(key) === undefined)
    return hasNewRestart ? Effect.logInfo(restartMessage) : Effect.void
  }

  const compare = runStep(
    "compare",
    // With a near cache, the tags are also read from the server: another process may just have invalidated the table,
    // and the near cache would hear of that too late.
    (some) =>
      read(fingerprintsOf(some)).pipe(
        Effect.tap(backend.isNear ? TagVersions.read(backend, tagsOf(some), true) : Effect.void),
        Effect.tap((stored) => logDifference(some, stored))
      ),
    (tableState, stored) =>
      fingerprintsOf([tableState]).every((fingerprint) => matches(fingerprint, stored.get(fingerprint.key)))
        ? "store"
        : "invalidate"
  )
  const invalidate = runStep(
    "invalidate",
    (some) => {
      const logged = hasUnloggedMove ? Effect.logInfo(ringMessage) : Effect.void
      hasUnloggedMove = false
      return Effect.andThen(logged, TagVersions.expire(backend, tagsOf(some)))
    },
    () => "store"
  )
  const store = runStep(
    "store",
    (some) => write(fingerprintsOf(some)),
    () => "done"
  )

  const mutex = Semaphore.makeUnsafe(1)
  const warn = (cause: Cause.Cause<unknown>) =>
    health.warn(
      "the cache cannot be compared with the database, so values that read a table may miss",
      Cause.pretty(cause)
    )
  const runDueSteps = mutex.withPermits(1)(
    Effect.catchCause(Effect.asVoid(Effect.all([compare, invalidate, store])), (cause) =>
      Effect.andThen(warn(cause), isUnfinished.open)
    )
  )

  /** Renews the fingerprints in the cache, except those that another process has replaced, as it may know better. */
  const renew = Effect.gen(function* () {
    const fingerprints = fingerprintsOf(
      tables.filter(({ step }) => step === "done").map(({ tableState }) => tableState)
    )
    if (fingerprints.length === 0) return
    const stored = yield* read(fingerprints)
    const own = fingerprints.filter(({ key, value }) => (stored.get(key) ?? value) === value)
    if (own.length > 0) yield* write(own)
  })

  const loops: ReadonlyArray<Effect.Effect<unknown>> = [
    Effect.all([isUnfinished.await, RealTime.sleep(retryDelay), isUnfinished.close, runDueSteps]),
    // A renewal that fails costs a miss at most.
    Effect.all([Effect.sleep(renewalPause), Effect.exit(mutex.withPermits(1)(renew))])
  ]
  for (const loop of tables.length === 0 ? [] : loops) {
    yield* Fibers.forkScoped(Effect.withTracerEnabled(Effect.forever(loop), false))
  }

  return {
    start: Effect.fnUntraced(function* (backlog) {
      yield* Effect.all([runDueSteps, isCompared.await, backlog])
      if (phase === "starting") phase = "running"
      updateMisses()
    }),
    update: (later, change = "moved") =>
      Effect.suspend(() => {
        for (const [table, { isNonOwner }] of Batch.zip(tables, later)) table.isNonOwner = isNonOwner === true
        // An unreliable table is invalidated at each check, since other processes may store its values until their
        // next check.
        const changed = [...Batch.zip(tables, later)].filter(
          ([{ tableState }, next]) => change === "rewound" || !next.isReliable || !hasSameValues(tableState, next)
        )
        for (const [table, next] of changed) advance(table, next, change)
        updateMisses()
        return changed.length === 0 ? Effect.void : runDueSteps
      })
  }
})
