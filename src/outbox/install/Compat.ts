/**
 * COMPAT(0.2.0, data): Reads and removes an outbox that 0.2.0 has installed. Its table has a note for each row and no
 * transaction ids, and each rule has two triggers. A layer works on it until the migration has run.
 */

import { literal, qualified } from "../../tables/declare/Quote.ts"
import * as PartitionMoves from "../../tables/triggers/PartitionMoves.ts"
import * as Names from "../declare/Names.ts"
import type { Layout } from "./NoteColumns.ts"
import * as TriggerFunction from "./TriggerFunction.ts"

/** The table of 0.2.0, which is read as one queue. It has no transaction ids, so each poll reads it from the start. */
export const layout: Layout = {
  hasTransactions: false,
  size: "1",
  xid: "0",
  replicas: "null::text",
  queue: (isPostponed) => ({
    position: "0",
    filter: String(!isPostponed),
    order: "due, id",
    headFilter: "true",
    headOrder: "noted"
  }),
  postpone: []
}

/**
 * A rule's trigger function of 0.2.0. `ChangedRows.sourceFragmentsOf` recognizes its source as it does the current
 * function's.
 */
export const triggerFunction = (schema: string, rule: string): string =>
  `${qualified(schema, Names.functions(rule)[1])}()`

/**
 * The trigger function that a rule may have in `public`, although its outbox is in another schema. `option` is the
 * option `schema`. Without it, the migration of 0.2.0 installed the rule in `public` even beside a newer outbox.
 */
export const leftoverTriggerFunctions = (option: string | undefined, rule: string): ReadonlyArray<string> =>
  option === undefined ? [triggerFunction("public", rule)] : []

/** The condition that a table has both triggers of 0.2.0, and that they are enabled. The arguments are expressions. */
export const hasTriggers = (table: string, triggerFunction: string): string =>
  `(select count(*) from pg_trigger where tgrelid = ${table} and tgfoid = ${triggerFunction} and tgenabled in ('O', 'A')) = 2`

const has = (table: string, trigger: string) =>
  `exists (select from pg_trigger where tgrelid = ${table} and tgname = ${trigger})`

/**
 * Expressions for a rule's table, the source of its function, the function's name in 0.2.0, and two triggers' names.
 */
type Inspected = Readonly<Record<"table" | "source" | "formerName" | "ofUpdate" | "ofMerge", string>>

/**
 * COMPAT(0.5.0, data): An expression for the earliest release whose triggers a rule still has, or null if it is up to
 * date.
 */
export const outdatedReleaseSql = ({ formerName, ofMerge, ofUpdate, source, table }: Inspected): string => `case
      when exists (select from pg_trigger where tgrelid = ${table}
        and (select proname from pg_proc where oid = tgfoid) = ${formerName}) then '0.2.0'
      when strpos(${source}, ${literal(TriggerFunction.releaseMarker)}) = 0 then '0.3.0'
      when (select relkind from pg_class where oid = ${table}) = 'p' and ${PartitionMoves.arePossible}
        and ${has(table, ofUpdate)} and not ${has(table, ofMerge)}
        then '0.5.0 or an earlier release'
    end`
