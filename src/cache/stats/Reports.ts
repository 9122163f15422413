/**
 * The numbers of stores, left in the cache for operators. Each process has an entry of its own. No server lists its
 * keys, so one more entry lists the processes. Whoever misses itself there writes the list anew, without those that
 * have ended; if two do so at once, the loser tries again with its next report.
 */
import * as Arr from "effect/Array"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Intent from "../../backend/Intent.js"
import * as ManyKeys from "../../backend/ManyKeys.js"
import * as ReservedKeys from "../../backend/ReservedKeys.js"
import type { KeyError, NoMoreServers } from "../../model/GhostDBError.js"
import type { GhostDBService } from "../../model/GhostDBService.js"
import * as StoreStats from "./StoreStats.js"

/** The numbers of one process, since its start. */
export interface Report {
  readonly process: string
  /** When the process counts as ended, in milliseconds since the epoch: published servers keep what is being read. */
  readonly until: number
  readonly stores: ReadonlyArray<StoreStats.StoreStats>
}

const Numbers = Schema.Struct({
  store: Schema.String,
  hits: Schema.Finite,
  misses: Schema.Finite,
  loads: Schema.Finite,
  loadMillis: Schema.Finite,
  savedMillis: Schema.Finite,
  reloads: Schema.Finite,
  unchanged: Schema.Finite
})

const decodeReport = Schema.decodeUnknownOption(
  Schema.Struct({ process: Schema.String, until: Schema.Finite, stores: Schema.Array(Numbers) })
)

const decodeList = Schema.decodeUnknownOption(Schema.Array(Schema.String))

const listKey = ReservedKeys.report("")

/** In seconds. A list that has expired is made again. */
const listTtl = 7 * 86_400

const listed = (db: GhostDBService) =>
  Effect.map(db.get(listKey), (found) =>
    Option.getOrElse(Option.flatMap(found, decodeList), (): ReadonlyArray<string> => [])
  )

const reportsOf = Effect.fnUntraced(function* (db: GhostDBService, processes: ReadonlyArray<string>) {
  const found = yield* ManyKeys.of(db).get([...new Set(processes)].map(ReservedKeys.report))
  const now = yield* Clock.currentTimeMillis
  const reports = found.map((one) => (Either.isRight(one) ? Option.flatMap(one.right, decodeReport) : Option.none()))
  return Arr.getSomes(reports).filter(({ until }) => now < until)
})

/** The reports of the processes that run. */
export const read = (db: GhostDBService): Effect.Effect<ReadonlyArray<Report>, NoMoreServers | KeyError> =>
  Effect.flatMap(listed(db), (processes) => reportsOf(db, processes))

/** Leaves the client's numbers for `lifetime` milliseconds, if it has any. */
export const write = (
  db: GhostDBService,
  process: string,
  lifetime: number
): Effect.Effect<void, NoMoreServers | KeyError> =>
  Effect.gen(function* () {
    const stores = StoreStats.all(db)
    if (stores.length === 0) return
    const until = (yield* Clock.currentTimeMillis) + lifetime
    yield* db.put(ReservedKeys.report(process), { process, until, stores }, Math.ceil(lifetime / 1000))
    const processes = yield* listed(db)
    if (processes.includes(process)) return
    const others = yield* reportsOf(db, processes)
    yield* db.put(listKey, [...others.map((other) => other.process), process], listTtl)
  }).pipe((commands) => Intent.run({ strict: true, fresh: true }, commands))
