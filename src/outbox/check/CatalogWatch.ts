/**
 * Keeps a running `Outbox.layer` informed of its installation: the table in which triggers record changed rows, those
 * triggers, and which cache owns each table's queue of records, and so may delete them. One reading of these is called
 * a check. It sends no queries to an idle database, so that the database can sleep.
 *
 * Between the periodic checks, each search for records reads two cheap signs of a change. The **epoch** grows when a
 * queue changes its owner. The **coarse version** changes with a migration or a restart, but also with the migrations
 * of other programs' rules. So `checkIfChanged` then reads the server's start time and the more expensive **exact
 * version**, which covers only this layer's objects, and makes a check only if one of those has changed.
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
  readonly schemaOption: string | undefined
  readonly rules: ReadonlyArray<Rule>
  readonly read: Installation.Reader
  /** Settles in the database which queues this cache owns. */
  readonly negotiator: Negotiator
  readonly health: Health
  readonly onChecked: (installation: Installation.Installation) => Effect.Effect<void>
  /** What the layer has found at its start. */
  readonly installation: Installation.Installation
}

export interface CatalogWatch {
  readonly current: () => Installation.Installation
  readonly candidateSchemas: ReadonlyArray<string>
  readonly coarseVersionSql: () => string
  readonly check: Query<void>
  /** A check before deletes from these queues. It notes them in the database, so that earlier owners learn of them. */
  readonly checkAndAnnounce: (queues: ReadonlyArray<string>) => Query<void>
  readonly checkEpoch: (epoch: string | undefined) => Query<void>
  readonly checkIfChanged: Query<void>
  /** Reports that the layer has used the database, which is thus awake. Periodic checks run only after such a use. */
  readonly used: Effect.Effect<unknown>
  /** Reports a load. It is a use if another cache owns a queue, since that uncached table keeps the database awake. */
  readonly onLoad: () => void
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
  schemaOption,
  query,
  read,
  rules
}: Settings): Effect.fn.Return<CatalogWatch> {
  let current = installation
  yield* health.checked(current)
  const isUsed = yield* Latch.make(false)
  const names = rules.map(({ name }) => name)
  const exactVersionSql = CatalogVersions.exact(schemaOption, names)
  // The SQL leaves the server's start time out if the server refuses to tell it.
  const tellsStartTime = () => current.serverInfo.startedAt !== undefined
  const withStartTime = CatalogVersions.coarseWithStartTime(schemaOption, /* hasStartTime */ true)
  const withoutStartTime = CatalogVersions.coarseWithStartTime(schemaOption, /* hasStartTime */ false)
  const coarseVersionSql = () => (tellsStartTime() ? withStartTime : withoutStartTime)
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
      `select ${exactVersionSql} as stamp, ${coarseVersionSql()} as rough, concat(${tellsStartTime() ? startTime : "null"}) as start`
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
    candidateSchemas: Names.candidateSchemas(schemaOption),
    coarseVersionSql,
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
