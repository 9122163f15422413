/**
 * Writes each process's store statistics into the cache, where operators' tools read them. Each process has one entry,
 * its **report**. No server lists its keys, so one more entry lists the processes. A process that is missing from the
 * list writes it anew, without the processes that have ended. If two do so at once, the loser tries again with its next
 * report.
 */
import * as Arr from "effect/Array"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type { Backend, Read } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Service from "../../core/backend/Service.ts"
import type { KeyError, NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import { perOwner } from "../../core/model/perProcess.ts"
import type { ReadStats } from "./ReadCounts.ts"
import * as StoreStats from "./StoreStats.ts"

/** One store's statistics in a report. The reasons are any strings, since a later release may count more of them. */
export interface ReportedStore extends StoreStats.StoreStats, StoreStats.AuditStats, ReadStats {
  readonly missReasons: Readonly<Record<string, number>>
  readonly notStored: Readonly<Record<string, number>>
}

/** The statistics of one process, since its start. */
export interface Report {
  readonly process: string
  /**
   * When the process counts as ended, in milliseconds since the epoch. The TTL is not enough, because GhostDB's own
   * servers keep an entry that is being read.
   */
  readonly until: number
  readonly stores: ReadonlyArray<ReportedStore>
}

const Reasons = Schema.Record(Schema.String, Schema.Finite)

const StoreSchema = Schema.Struct({
  store: Schema.String,
  hits: Schema.Finite,
  misses: Schema.Finite,
  loads: Schema.Finite,
  loadMillis: Schema.Finite,
  savedMillis: Schema.Finite,
  reloads: Schema.Finite,
  unchanged: Schema.Finite,
  unchangedAfterInvalidation: Schema.optional(Schema.Finite),
  audited: Schema.Finite,
  outdated: Schema.Finite,
  getHits: Schema.Finite,
  getMisses: Schema.Finite,
  failedAudits: Schema.Finite,
  missReasons: Reasons,
  notStored: Reasons
})

const decodeReport = Schema.decodeUnknownOption(
  Schema.Struct({ process: Schema.String, until: Schema.Finite, stores: Schema.Array(StoreSchema) })
)

const decodeList = Schema.decodeUnknownOption(Schema.Array(Schema.String))

const listKey = ReservedKeys.report("")

/** The TTL of the list of processes, in seconds. A list that has expired is made again. */
const listTtl = 7 * 86_400

/** Bypasses near caches, and fails in an outage even if the client fails open. */
const readOptions = { fresh: true, strict: true }

const valueOf = (read: Read): unknown => (read._tag === "Hit" ? read.value : undefined)

const listed = (backend: Backend) =>
  Effect.map(backend.get(listKey, readOptions), (read) =>
    Option.getOrElse(decodeList(valueOf(read)), (): ReadonlyArray<string> => [])
  )

const reportsOf = Effect.fnUntraced(function* (backend: Backend, processes: ReadonlyArray<string>) {
  const found = yield* backend.getMany([...new Set(processes)].map(ReservedKeys.report), readOptions)
  const now = yield* Clock.currentTimeMillis
  const reports = found.map((one) => (Result.isSuccess(one) ? decodeReport(valueOf(one.success)) : Option.none()))
  return Arr.getSomes(reports).filter(({ until }) => now < until)
})

/** The reports of the processes that run. */
export const read = (db: GhostDBService): Effect.Effect<ReadonlyArray<Report>, NoMoreServers | KeyError> => {
  const backend = Service.backendOf(db)
  return Effect.flatMap(listed(backend), (processes) => reportsOf(backend, processes))
}

/** Stores the client's report, valid for `lifetime` milliseconds, if it has used a store. */
const write = Effect.fnUntraced(function* (
  db: GhostDBService,
  process: string,
  lifetime: number
): Effect.fn.Return<void, NoMoreServers | KeyError> {
  const backend = Service.backendOf(db)
  const put = (key: string, value: unknown, ttl: number) =>
    Batch.only(backend.put([{ key, value, ttl }], { strict: true }))
  const stores = StoreStats.all(backend.context)
  if (stores.length === 0) return
  const until = (yield* Clock.currentTimeMillis) + lifetime
  yield* put(ReservedKeys.report(process), { process, until, stores }, Math.ceil(lifetime / 1000))
  const processes = yield* listed(backend)
  if (processes.includes(process)) return
  const others = yield* reportsOf(backend, processes)
  yield* put(listKey, [...others.map((other) => other.process), process], listTtl)
})

/** Each client has one report name, which all copies of the package share, or its statistics would count twice. */
const reporters = perOwner("reporters", () => ({
  process: crypto.randomUUID().slice(-12),
  writers: new Set<{ readonly lifetime: number }>()
}))

/**
 * An effect that writes the client's report. Until the scope closes, each report of the client lasts for at least
 * `lifetime` milliseconds, whichever writer stores it.
 */
export const writer = (
  db: GhostDBService,
  lifetime: number
): Effect.Effect<Effect.Effect<void, NoMoreServers | KeyError>, never, Scope.Scope> => {
  const { process, writers } = reporters(Service.backendOf(db).context)
  const own = { lifetime }
  const longest = () => Math.max(...Array.from(writers, ({ lifetime }) => lifetime))
  return Effect.as(
    Effect.acquireRelease(
      Effect.sync(() => writers.add(own)),
      () => Effect.sync(() => writers.delete(own))
    ),
    Effect.suspend(() => write(db, process, longest()))
  )
}
