/**
 * Asks PostgreSQL which tables a load seems to read as the children of another, and yet names only after the query, by
 * their own primary key. The foreign keys tell the direction of a join, so the query needs no parsing.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Ask, Finding } from "../../cache/audit/ChildrenByOwnIds.ts"
import type { Database } from "../../cache/audit/UndeclaredTables.ts"
import type { Pool } from "../connection/Pool.ts"
import * as RealTime from "../connection/RealTime.ts"
import { timeLimits } from "../connection/TimeLimits.ts"
import type { Rule } from "../declare/Rule.ts"
import * as Secrets from "../declare/Secrets.ts"
import * as Replay from "./Replay.ts"

/** The keys of one of a load's tables. */
interface Keys {
  /** Its quoted name, as it is declared. */
  readonly id: string
  /** Its name for a report. */
  readonly shown: string
  /** The columns of its primary key. The first is the one that most likely tells its rows apart. */
  readonly primary: ReadonlyArray<string>
  /** Its columns that refer to the load's other tables, each with the `id` of that table. */
  readonly foreign: ReadonlyArray<{ readonly column: string; readonly to: string }>
}

/**
 * A query for the {@link Keys} of the tables in `$1`. The keys of a table's partitions count as its own. In a primary
 * key of several columns, a foreign key, the key of the partitions, or a leading column usually stands for many rows.
 */
const keysSql = `with recursive
  tables as (select id, to_regclass(id)::oid as root from json_array_elements_text($1::text::json) as id),
  members(id, member) as (
    select id, root from tables union select id, inhrelid from members join pg_inherits on inhparent = member),
  keys as (select id, member, contype, conkey, confrelid, attname, attnum from members
    join pg_constraint on conrelid = member join pg_attribute on attrelid = member and attnum = any(conkey))
select json_build_object('id', id, 'shown', root::regclass::text,
  'primary', array(select attname from keys as k where k.id = t.id and contype = 'p' order by
    attname in (select attname from keys where id = t.id and contype = 'f'), attname <> 'id',
    attname in (select attname from members join pg_partitioned_table on partrelid = member
      join pg_attribute on attrelid = member and attnum = any(partattrs) where id = t.id),
    array_position(conkey, attnum) desc),
  'foreign', array(select json_build_object('column', attname, 'to', other.id)
    from keys as k join members as other on other.member = confrelid
    where k.id = t.id and confrelid not in (select member from members where id = t.id) order by attname))::text as keys
from tables as t order by id`

/** The keys of some tables, or none if the database does not answer. */
const keysOf = Effect.fnUntraced(function* (
  pool: Pool,
  ids: ReadonlyArray<string>
): Effect.fn.Return<ReadonlyArray<Keys>> {
  const asked = Effect.flatMap(pool, ({ run }) => run<{ readonly keys: string }>(keysSql, [JSON.stringify(ids)]))
  // An interruption would leave the connection in the midst of the query.
  const fiber = yield* Effect.forkDetach(Effect.catch(Effect.scoped(asked), () => Effect.succeed([])))
  const rows = Option.getOrElse(yield* RealTime.joinWithin(fiber, timeLimits.auditDetails), () => [])
  return rows.map(({ keys }) => JSON.parse(keys))
})

/** The finding for a table that is named by these columns, if they are its own ids and it can only be a child. */
const asChild = (id: string, named: ReadonlyArray<string>, all: ReadonlyArray<Keys>): Finding | undefined => {
  const table = all.find((one) => one.id === id)
  if (table === undefined || table.foreign.length === 0) return undefined
  const { foreign, primary, shown } = table
  const columns = [...new Set(foreign.map(({ column }) => column))]
  const isByOwnIds =
    named.some((column) => column === primary[0]) &&
    named.every((column) => primary.includes(column) && !columns.includes(column))
  const isReferredTo = all.some((other) => other.foreign.some(({ to }) => to === id))
  if (!isByOwnIds || isReferredTo) return undefined
  const parents = all.filter((other) => foreign.some(({ to }) => to === other.id))
  return { table: shown, parents: parents.map((parent) => parent.shown), columns }
}

/** Makes the function that asks about a load. `rules` are the outbox's declared tables. */
export const make =
  (pool: Pool, askTables: Database["ask"], rules: ReadonlyArray<Rule>): Ask =>
  (own) =>
    Effect.fnUntraced(function* (statements, tags) {
      const declared = Replay.declaredBy(tags, rules)
      const ids = [...new Set([...own, ...declared.map(({ id }) => id)])]
      const declaredAt = statements.map(({ tagsBefore }) => Replay.declaredBy(tags.slice(0, tagsBefore), rules))
      const late = declared.flatMap(({ id, where }) => {
        const earlier = statements.filter((_, at) => declaredAt[at]?.every((table) => table.id !== id))
        return where === undefined || earlier.length === 0 ? [] : [{ id, where, earlier }]
      })
      if (late.length === 0 || ids.length < 2) return undefined

      const keys = yield* keysOf(pool, ids)
      const findings: Array<Finding> = []
      for (const { earlier, id, where } of late) {
        const named = Array.from(where.keys(), (noted) => Secrets.columnOf(noted).column)
        const finding = asChild(id, named, keys)
        if (finding === undefined) continue
        // With all other tables declared, this is the only one that the earlier statements can read undeclared.
        const others = ids.filter((other) => other !== id)
        const { tables } = yield* askTables(new Map(earlier.map(({ parameters, text }) => [text, parameters])), others)
        if (tables.length > 0) findings.push(finding)
      }
      return findings.length === 0 ? undefined : findings
    })
