/**
 * Describes, for `ghostdb get --explain`, a query's result that the processes of `PgCache.layerShared` share. They
 * check it against the log of changed rows that triggers keep in PostgreSQL, which the command cannot read, so it can
 * tell only whether the TTL is over.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.ts"
import type { Located } from "../../client/operator/Locate.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import type { Json } from "../../core/model/Json.ts"
import type { SharedEntry } from "../../pgcache/read/SharedTier.ts"
import { toJson } from "../terminal/output.ts"
import { type Line, timeLeft } from "./EntryView.ts"

const hasFields = Schema.is(
  Schema.Struct({
    tags: Schema.Array(Schema.String),
    epoch: Schema.String,
    snapshot: Schema.String,
    expiresAt: Schema.NullOr(Schema.Number),
    schema: Schema.String,
    version: Schema.String
  })
)

const isEntry = (json: Json): json is Json & SharedEntry => hasFields(json) && "value" in json

/**
 * Reads the entry of the query that the user names by `storeKey`, which includes the namespace. The entry is stored
 * under a reserved key, which the result has too. That key may be on another server, whose failure must not fail the
 * lookup of a store's entry. `findLocation` first asks whether there is an entry, since a `get` would count as a miss.
 */
export const get = Effect.fnUntraced(function* <R>(
  db: GhostDBService,
  storeKey: string,
  findLocation: (key: string) => Effect.Effect<Located, never, R>
) {
  const key = ReservedKeys.ofQuery(storeKey)
  if ((yield* findLocation(key)).isAbsent) return undefined
  const entry = Option.getOrNull(yield* Effect.orElseSucceed(db.get(key), Option.none))
  return isEntry(entry) ? { key, entry } : undefined
})

/** An entry as `--json` prints it. It has the members of a store's entry, and the snapshot from before its load. */
export const documentOf = ({ expiresAt, snapshot, tags, value, version }: SharedEntry, now: number) => ({
  version,
  kind: "query",
  state: (expiresAt ?? Infinity) > now ? ("unconfirmed" as const) : ("ended" as const),
  ageMillis: null,
  leftMillis: expiresAt === null ? ("forever" as const) : expiresAt - now,
  tags,
  endedBy: [],
  value,
  snapshot
})

const states = {
  unconfirmed: "unconfirmed: each process judges it by PostgreSQL's log, which this command does not read",
  ended: "ended: a miss for its query"
}

/** The tags that name a whole table (no `/`) or rows by a value (`=`), without their prefix. The others are implied. */
const rowsOf = (tags: ReadonlyArray<string>) =>
  tags.filter((tag) => tag.includes("=") || !tag.includes("/")).map((tag) => tag.slice(TableTagPrefix.prefix.length))

export const linesOf = (entry: ReturnType<typeof documentOf>, indent?: number): ReadonlyArray<Line> => [
  ["query", `shared by PgCache${entry.version === "auto" ? "" : `, in the version ${toJson(entry.version)}`}`],
  ["value", toJson(entry.value, indent)],
  ["state", states[entry.state]],
  ["time left", timeLeft(entry)],
  [
    "rows",
    rowsOf(entry.tags)
      .map((rows) => toJson(rows))
      .join(", ") || "none"
  ],
  ["snapshot", entry.snapshot]
]
