/**
 * Builds the parts of one `Outbox.layer`, which run until the scope closes. Triggers write change records for changed
 * rows, and to apply a record is to invalidate its cache entries. The stages are: check the database, poll for records,
 * let writers wait for theirs, and make the layer known to the rest of the package.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as SqlClient from "effect/sql/SqlClient"
import * as Outboxes from "../cache/transactions/Outboxes.ts"
import * as FailOpen from "../core/backend/FailOpen.ts"
import * as Service from "../core/backend/Service.ts"
import type { GhostDBService } from "../core/model/GhostDBService.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import type { Failure } from "../tables/connection/Pool.ts"
import * as RealTime from "../tables/connection/RealTime.ts"
import * as Session from "../tables/connection/Session.ts"
import { timeLimits } from "../tables/connection/TimeLimits.ts"
import type { Rule } from "../tables/declare/Rule.ts"
import type * as Drivers from "../tables/driver/Driver.ts"
import * as AppliedRecords from "./apply/AppliedRecords.ts"
import type { Target } from "./apply/Apply.ts"
import * as Batches from "./apply/Batches.ts"
import * as Drain from "./apply/Drain.ts"
import * as EpochFence from "./apply/EpochFence.ts"
import * as Lanes from "./apply/Lanes.ts"
import * as Notifications from "./apply/Notifications.ts"
import * as OwnRecords from "./apply/OwnRecords.ts"
import * as QueryFunction from "./apply/QueryFunction.ts"
import * as Records from "./apply/Records.ts"
import * as Replicas from "./apply/Replicas.ts"
import * as Stalls from "./apply/Stalls.ts"
import * as StuckRecords from "./apply/StuckRecords.ts"
import * as UnresponsiveCache from "./apply/UnresponsiveCache.ts"
import * as WriterWaits from "./apply/WriterWaits.ts"
import * as CatalogWatch from "./check/CatalogWatch.ts"
import * as Health from "./check/Health.ts"
import type * as Installation from "./check/Installation.ts"
import * as LostCommits from "./check/LostCommits.ts"
import * as Negotiator from "./check/ownership/Negotiator.ts"
import * as TrustedTables from "./check/TrustedTables.ts"
import * as WrappedPools from "./check/WrappedPools.ts"
import * as Reservations from "./connection/Reservations.ts"
import * as Derivation from "./declare/Derivation.ts"

/** A database of the layer. `sql` is absent for a driver. */
export interface Database extends Drivers.Database {
  readonly sql?: SqlClient.SqlClient
}

export interface Settings {
  readonly rules: ReadonlyArray<Rule>
  /** One rule for each queue of records, with that queue's name. */
  readonly queues: ReadonlyArray<Rule>
  readonly client: GhostDBService
  readonly primary: Database
  readonly replicas: ReadonlyArray<Database>
  /** Reads from the catalog how the outbox is installed. `found` is its first answer. */
  readonly read: Installation.Reader
  readonly found: Installation.Installation
  readonly schemaOption: string | undefined
  readonly listen: boolean | undefined
  readonly pollInterval: number
  readonly trustsRestarts: boolean
}

/** Finds out which queues this cache owns, and makes the checks of the catalog, which decide what may be cached. */
const makeChecks = Effect.fnUntraced(function* (settings: Settings) {
  const { client, found, pollInterval, primary, queues, rules, trustsRestarts } = settings
  const health = yield* Health.make(rules, pollInterval)
  const backend = FailOpen.strict(Service.backendOf(client))
  // An SQL client's pool may be the application's too, so the layer can queue for its connections ahead of need.
  const reservations = primary.sql === undefined ? undefined : yield* Reservations.make(primary.pool)
  const query = Session.make(reservations?.pool ?? primary.pool)
  // Several caches may use one database, but only a queue's owner may delete its records. After a failure to find out
  // who that is, the first poll tries again.
  const negotiator = yield* Negotiator.make({ rules, backend, query, health, pollInterval })
  const { exit, ownerStatus, waited } = yield* negotiator.update(found, [])
  yield* Effect.ignore(exit)
  const installation = { ...found, ownerStatus }
  const startTimeLeft = Math.max(timeLimits.startup - waited, 0)
  // Rejected records are tried again, since this process may have a version of their rule that can apply them.
  const owned = queues.map(({ name }) => name).filter((name) => !ownerStatus.unowned.includes(name))
  yield* Session.withoutTimeout(primary.pool)(Records.retryRejected(found.schema), JSON.stringify(owned))
  const { onChecked, ...trusted } = yield* TrustedTables.make({ rules, backend, health, installation, trustsRestarts })
  const watch = yield* CatalogWatch.make({ ...settings, query, health, negotiator, installation, onChecked })
  return { cache: backend.context, health, negotiator, query, reservations, startTimeLeft, trusted, watch }
})

type Checks = Effect.Success<ReturnType<typeof makeChecks>>

/** Gives the queries on one database's records. They are made anew when a migration has moved or upgraded the table. */
const recordsOf = (session: Session.Session, watch: CatalogWatch.CatalogWatch) => {
  const throughStoredFunction = QueryFunction.make(session, watch.current)
  return CatalogWatch.derived(watch, (current) =>
    Records.make(session, current, watch.coarseVersionSql(), throughStoredFunction)
  )
}

/**
 * Makes the parts that polls and waiting writers share, and starts the loops. `lanes` finds records, `batches` applies
 * them, and `applied` keeps this process from doing so twice. While they are overdue, `stuck` makes reads miss.
 */
const startPolls = Effect.fnUntraced(function* (
  { pollInterval, primary, queues, replicas }: Settings,
  targets: ReadonlyArray<Target>,
  { cache, health, negotiator, query, reservations, watch }: Checks
) {
  // Each write of records checks that no other cache has become their queue's owner meanwhile.
  const records = EpochFence.around(recordsOf(query, watch), watch)
  const lanes = Lanes.make({ targets, records, watch })
  const stuck = yield* StuckRecords.make({
    rules: queues,
    cache,
    health,
    unapplied: (ranges) => Effect.andThen(reservations?.request ?? Effect.void, lanes.unapplied(ranges))
  })
  const applied = yield* AppliedRecords.make(records, health)
  const onReplicas = replicas.map(({ pool }) => recordsOf(Session.make(pool), watch))
  const checkReplicas = Replicas.make(onReplicas, health, yield* Effect.scope)
  const { sharesConnections } = primary
  const batches = Batches.make({ targets, records, health, stuck, applied, sharesConnections, checkReplicas })
  const { requestRetry, run, wake } = yield* Drain.make({ lanes, batches, health, pollInterval })
  for (const loop of [run, watch.run, negotiator.run(watch.check), health.watch]) {
    // The loops are not traced, since each poll would be a trace of its own.
    yield* Fibers.forkScoped(Effect.withTracerEnabled(loop, false))
  }
  return { applied, batches, lanes, records, requestRetry, stuck, targets, wake }
})

/** Makes the effects by which a writer waits, after its commit, until its records are applied. */
const makeWaits = Effect.fnUntraced(function* (
  { primary: { sql }, replicas, rules }: Settings,
  { health, query, watch }: Checks,
  polls: Effect.Success<ReturnType<typeof startPolls>>
) {
  const skipsUpdates = rules.some(({ ignoredColumns }) => ignoredColumns !== undefined)
  const { waitFrom, ...waits } = yield* WriterWaits.make({ ...polls, health, query, watch, skipsUpdates })
  // With `ignoredColumns`, an update may leave no record because an earlier one has written the same value. So a
  // writer without records still waits for those of earlier writers.
  const withoutRecords = skipsUpdates ? Effect.suspend(waits.fromNow) : Effect.void
  const hasReplicas = replicas.length > 0
  // A transaction under `Transactions.track` reads its own records before it commits, and applies them afterwards.
  const beforeCommit =
    sql && (yield* OwnRecords.start({ ...polls, health, watch, waitFrom, withoutRecords, hasReplicas, sql }))
  // Lets writers stop waiting, and free their connections, if the cache or the layer's queries hang.
  const backends = polls.targets.map(({ backend }) => backend)
  const givingWay = yield* UnresponsiveCache.make(backends, health, yield* Stalls.make(query))
  return { ...waits, beforeCommit, givingWay }
})

export const start = Effect.fnUntraced(function* (settings: Settings): Effect.fn.Return<void, Failure, Scope.Scope> {
  const { client, found, listen, pollInterval, primary, queues, rules } = settings
  const { address, backendPids, id, sql } = primary
  const targets = queues.map((rule) => ({ rule, backend: FailOpen.strict(Service.backendOf(rule.client ?? client)) }))
  const checks = yield* makeChecks(settings)
  const polls = yield* startPolls(settings, targets, checks)
  const waits = yield* makeWaits(settings, checks, polls)

  const { cache, health, negotiator, query, startTimeLeft, trusted, watch } = checks
  const identity = () => LostCommits.identityOf(watch.current().serverInfo)
  // Notices if a pool of `Outbox.driver` writes to another database than the layer's.
  const onWrite = yield* WrappedPools.make({ query, health, layerPids: backendPids, identity })
  /** The cacheable tables. Loads ask for them, and `onLoad` tells the checks that the database is in use. */
  const tables = () => {
    watch.onLoad()
    return trusted.tables()
  }
  // Stores, `Transactions.track` and the pools of `Outbox.driver` find the layer in this registry.
  const clients = [cache, ...targets.map(({ backend }) => backend.context)]
  yield* Outboxes.add({ ...waits, clients, database: id, address, identity, onWrite, tables, cache })
  // Derivation works out from a load's query plans which rows it has read, also in tables that are not cacheable now.
  const columns = () => trusted.tables(/* includesUncached */ true)
  yield* Derivation.start({ cache, rules, schema: found.schema, query, sql, columns })
  const withoutNotify = () => watch.current().withoutNotify
  yield* Notifications.start({ sql, listen, pollInterval, rules, withoutNotify, wake: polls.wake })

  // `trusted.start` invalidates the tables that may have missed changes, and then waits for the changes that were made
  // while no process ran. Otherwise the first reads would get old values, and a short program would end before it had
  // applied those changes.
  const started = yield* Fibers.forkScoped(trusted.start(Effect.andThen(negotiator.decided, waits.all)))
  yield* Effect.exit(RealTime.joinWithin(started, startTimeLeft))
})
