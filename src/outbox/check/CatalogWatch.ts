/**
 * Keeps a running `Outbox.layer` informed of its installation: the table in which triggers record changed rows, those
 * triggers, and which cache owns each table's queue of records, and so may delete them. One reading of these is called
 * a check. It sends no queries to an idle database, so that the database can sleep.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Later from "../../core/runtime/Later.ts"
import type { Query, Session } from "../../tables/connection/Session.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as Names from "../declare/Names.ts"
import * as CatalogVersions from "./CatalogVersions.ts"
import { checkInterval, type Health } from "./Health.ts"
import type * as Installation from "./Installation.ts"
import { startTime } from "./LostCommits.ts"
import type { Negotiator } from "./ownership/Negotiator.ts"

export interface Settings {
  readonly query: Session
  /** The option `schema`. */
  readonly option: string | undefined
  readonly rules: ReadonlyArray<Rule>
  readonly read: Installation.Reader
  /** Settles in the database which queues this cache owns. */
  readonly negotiator: Negotiator
  readonly health: Health
  /** Runs after each check. */
  readonly onChecked: (installation: Installation.Installation) => Effect.Effect<void>
  /** What the layer has found at its start. */
  readonly installation: Installation.Installation
}

export interface CatalogWatch {
  readonly current: () => Installation.Installation
  /** The schemas that the outbox may be in. */
  readonly candidateSchemas: ReadonlyArray<string>
  /** The SQL expression by which a query on the records notices a migration, a restart or another server. */
  readonly coarseVersion: () => string
  /** Reads the installation at once. */
  readonly check: Query<void>
  /** Like `check`, and announces in the database that this layer deletes records of those queues that it owns. */
  readonly checkAndAnnounce: (queues: ReadonlyArray<string>) => Query<void>
  /** Reads the installation at once, unless it has this epoch, a number that grows with each change of an owner. */
  readonly checkEpoch: (epoch: string | undefined) => Query<void>
  /** Reads the installation at once if the server is another, or a migration has moved or replaced the outbox. */
  readonly checkIfChanged: Query<void>
  /** Reports that the layer has used the database, which is thus awake. Periodic checks run only after such a use. */
  readonly used: Effect.Effect<unknown>
  /**
   * Reports a load that reads a table of `Outbox.table`. If another cache owns a queue, its table is not cached here,
   * so loads keep the database awake and count as a use.
   */
  readonly onLoad: () => void
  /** Runs the periodic checks until it is interrupted. */
  readonly run: Effect.Effect<never>
}

/**
 * Gives what `derive` makes of the current installation. It runs once for each installation, and so must read nothing
 * else that changes.
 */
export const derived = <A>(
  watch: Pick<CatalogWatch, "current">,
  derive: (installation: Installation.Installation) => A
): (() => A) => {
  let last: { readonly installation: Installation.Installation; readonly value: A } | undefined
  return () => {
    const installation = watch.current()
    if (last?.installation !== installation) last = { installation, value: derive(installation) }
    return last.value
  }
}

export const make = Effect.fnUntraced(function* ({
  negotiator,
  health,
  installation,
  onChecked,
  option,
  query,
  read,
  rules
}: Settings): Effect.fn.Return<CatalogWatch> {
  let current = installation
  yield* health.checked(current)
  const isUsed = yield* Latch.make(false)
  const names = rules.map(({ name }) => name)
  // An SQL expression whose value changes when one of the outbox's tables or trigger functions is made, dropped or
  // renamed.
  const exactVersion = CatalogVersions.exact(option, names)
  const [withStart, withoutStart] = [
    CatalogVersions.coarseWithStartTime(option, true),
    CatalogVersions.coarseWithStartTime(option, false)
  ]
  // The server's start time shows a restart or another server. The SQL leaves it out if the server refuses to tell it.
  const start = () => (current.serverInfo.startedAt === undefined ? "null" : startTime)
  const coarseVersion = () => (current.serverInfo.startedAt === undefined ? withoutStart : withStart)
  const checkAndAnnounce = Effect.fnUntraced(function* (queues: ReadonlyArray<string>) {
    const found = yield* read(query)
    // What the catalog says counts even if the ownership cannot be written, as on a full disk.
    const { exit, ownerStatus } = yield* negotiator.update(found, queues)
    current = { ...found, ownerStatus }
    yield* health.checked(current)
    yield* onChecked(current)
    yield* exit
  })
  const check = checkAndAnnounce([])
  const checkIfChanged = Effect.gen(function* () {
    const [row] = yield* query<Record<"stamp" | "rough" | "start", string>>(
      `select ${exactVersion} as stamp, ${coarseVersion()} as rough, concat(${start()}) as start`
    )
    if (row?.stamp !== current.exactVersion || row.start !== (current.serverInfo.startedAt ?? "")) return yield* check
    // Nothing that matters has changed, so the coarse version's new value is accepted without a check.
    current = { ...current, coarseVersion: row.rough }
  })
  const run = Effect.all([Effect.sleep(checkInterval), isUsed.await, isUsed.close, check]).pipe(
    Effect.catchCause((cause) => Effect.andThen(health.failed("its triggers cannot be checked", cause), isUsed.open)),
    Effect.forever
  )
  return {
    current: () => current,
    candidateSchemas: Names.candidateSchemas(option),
    coarseVersion,
    check,
    checkAndAnnounce,
    checkEpoch: (epoch) => (epoch === current.ownerStatus.epoch ? Effect.void : check),
    checkIfChanged,
    used: isUsed.open,
    onLoad: () => {
      if (current.ownerStatus.unowned.length > 0) Later.open(isUsed)
    },
    run
  }
})
