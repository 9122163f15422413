/**
 * COMPAT(0.2.0, data): Finds the triggers that 0.2.0 has installed, so that the migration can replace them. A layer
 * does not start on that release's outbox until the migration has run. A **rule** names a table, whose triggers record
 * the changed rows so that their cache entries can be invalidated.
 */

import { literal, qualified } from "../../tables/declare/Quote.ts"
import * as PartitionMoves from "../../tables/triggers/PartitionMoves.ts"
import * as Names from "../declare/Names.ts"
import * as RuleFunction from "./RuleFunction.ts"

/** A rule's trigger function of 0.2.0. */
export const triggerFunction = (schema: string, rule: string): string =>
  `${qualified(schema, Names.functions(rule)[1])}()`

/**
 * The trigger function that a rule may have in `public`, although its outbox is in another schema. `option` is the
 * option `schema`. Without it, the migration of 0.2.0 installed the rule in `public` even beside a newer outbox.
 */
export const leftoverTriggerFunctions = (option: string | undefined, rule: string): ReadonlyArray<string> =>
  option === undefined ? [triggerFunction("public", rule)] : []

const has = (table: string, trigger: string) =>
  `exists (select from pg_trigger where tgrelid = ${table} and tgname = ${trigger})`

/**
 * SQL expressions for a rule's table, its trigger function's source, that function's name in 0.2.0, and the names of
 * its triggers for `UPDATE` and `MERGE`.
 */
type Inspected = Readonly<Record<"table" | "source" | "formerName" | "ofUpdate" | "ofMerge", string>>

/**
 * COMPAT(0.5.0, data): An expression for the earliest release whose triggers a rule still has, or null if it is up to
 * date. Each release is known by one sign:
 *
 * - 0.2.0: a trigger calls the function of the former name.
 * - 0.3.0: the function's source lacks `releaseMarker`, a declaration that was added later.
 * - 0.5.0: a partitioned table lacks the trigger for the rows that `MERGE` moves to another partition. That trigger is
 *   expected only if every role may call the functions that it needs (`arePossible`).
 */
export const outdatedReleaseSql = ({ formerName, ofMerge, ofUpdate, source, table }: Inspected): string => `case
      when exists (select from pg_trigger where tgrelid = ${table}
        and (select proname from pg_proc where oid = tgfoid) = ${formerName}) then '0.2.0'
      when strpos(${source}, ${literal(RuleFunction.releaseMarker)}) = 0 then '0.3.0'
      when (select relkind from pg_class where oid = ${table}) = 'p' and ${PartitionMoves.arePossible}
        and ${has(table, ofUpdate)} and not ${has(table, ofMerge)}
        then '0.5.0 or an earlier release'
    end`
