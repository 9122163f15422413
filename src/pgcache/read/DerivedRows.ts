/**
 * Applies to a query's load what was **derived** from its statements' `EXPLAIN` plans. The rows that they read become
 * the load's **tags**, such as `todos/org=7`, whose change ends the result. Whatever could change the result without a
 * write, such as `now()`, is a **refusal**: a reason not to store it.
 */
import { warnOnce } from "../../core/backend/WarningLog.ts"
import type { Rows } from "../../tables/declare/DeclaredTable.ts"
import type { Derived } from "../../tables/derive/Derive.ts"
import type { Recording } from "../../tables/observe/Recording.ts"
import * as TimeCasts from "../../tables/plan/TimeCasts.ts"
import * as Refusal from "../../tables/Refusal.ts"
import { tagsOf } from "../log/Log.ts"
import { passRecordingOut } from "./LoadChecks.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"

/** Gives the load its tags, or refuses it. The result is a warning, if one is due. */
export const add = (call: AnyCall, load: Load, recording: Recording, derived: Derived) => {
  const { cache, query } = call
  const { definitions, lookups, readsSettings, refusal } = derived
  const timeRefusal = refusalOfTime(derived)
  cache.auditor?.onRowsDerived(load, derived)
  if (refusal === undefined) call.tally.narrowed.add(derived)
  for (const rows of query.hasReads ? besideDeclared(load, recording, derived) : derived.rows) load.follow(rows)
  // A lookup stands for joined rows that only a further query would find, and a definition for a view or the like.
  for (const lookup of lookups) load.join(lookup)
  for (const tag of definitions) load.tags.add(tag)
  // A source is the pool that ran a statement. A `SET` on it may concern the result, above all if that reads settings.
  for (const { since, source } of recording.statements) {
    const sessionRefusal = source.refusalOf(derived.names, since, readsSettings)
    if (sessionRefusal !== undefined) load.refuse(sessionRefusal)
  }
  // If the database lacks the function that gives plans, the rows that the user has declared by `reads` suffice.
  const isExcused = refusal?.reason === "unmigrated" && query.hasReads
  if (refusal !== undefined && !isExcused) load.refuse(refusal)
  // A value that changes with time needs a `ttl`, and passes its expiry on to the values that are made of it.
  load.isTimed ||= timeRefusal !== undefined
  if (timeRefusal !== undefined && !query.hasTtl) {
    load.keepPrivate(timeRefusal)
    passRecordingOut(call, load, recording)
  } else if (load.tags.size === 0) load.keepPrivate(Refusal.make("no_statement"))
  // From now on the pools are watched, since the entry holds only while they would give the same answer.
  if (!load.isPrivate) for (const { source } of recording.statements) cache.sources?.use(source, readsSettings)
  return isExcused
    ? warnOnce(cache.context, `GhostDB PgCache: only reads say when a query ends, because ${refusal.message}`)
    : undefined
}

/** The derived rows for a query whose user has also declared rows, by the option `reads`. */
const besideDeclared = ({ log, tables, tags }: Load, { hasBatch }: Recording, derived: Derived) => {
  // Any change of the declared rows ends the result. So limiting the derived ones by further filters (`also`) or to the
  // columns that were read (their member `reads`) would only repeat the declared tags.
  const all = derived.rows.map((rows) => ({ ...rows, also: undefined, reads: undefined }))
  // The statement of a resolver's batch also reads other callers' rows. If the user has declared this load's own among
  // them, the rest would only cost hits. A tag with `=` names particular rows, and not a whole table.
  const includesDeclared = (rows: Rows) =>
    log && tables.has(rows.table) && tagsOf(log, rows)?.some((tag) => tag.includes("=") && tags.has(tag))
  return hasBatch ? all.filter((rows) => !includesDeclared(rows)) : all
}

/** A plan may read the clock, cast a stored text such as `'now'` to a time, or read a column of `ignoredColumns`. */
const refusalOfTime = ({ ignored, time }: Derived): Refusal.Refusal | undefined => {
  if (time !== undefined) return Refusal.make(time === TimeCasts.stored ? "time/stored" : "time", time)
  return ignored === undefined ? undefined : Refusal.make("time/ignored", ignored)
}
