/**
 * The SQL that fails the migration for a table or a column that does not exist, with the remedy. The errors have the
 * same codes as PostgreSQL's own errors, by which drivers classify them.
 */

import { array, identifier, literal } from "../../tables/declare/Quote.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as Mistakes from "../../tables/triggers/Mistakes.ts"
import * as Names from "../declare/Names.ts"

const remedyForTable = ({ schema, table }: Rule) => {
  const [, before, after] = /^([^.]+)\.([^.]+)$/.exec(table) ?? []
  if (schema === undefined && before !== undefined) {
    return `Name the table ${JSON.stringify(after)}, and give ${JSON.stringify(before)} as the option schema`
  }
  return `Create it before this migration. ${Mistakes.exactly}${schema === undefined ? ", and give the option schema if the search_path does not find it" : ""}`
}

/**
 * The PL/pgSQL that raises an error if the rule's table or one of its columns is missing. It sets the variable `root`
 * to the table, and also uses the variable `step`.
 */
export const check = (rule: Rule): string => {
  const table = Names.table(rule)
  const who = `GhostDB outbox: ${rule.kinds ? "Outbox.table" : `the rule ${identifier(rule.name)}`} names`
  return `
  root := to_regclass(${literal(table)});
  if root is null then
    raise undefined_table using message = ${literal(`${who} the table ${table}, which does not exist. ${remedyForTable(rule)}`)};
  end if;
  for step in ${Mistakes.missingColumns(array([...rule.columns, ...(rule.ignoredColumns ?? [])], "text"))}
  loop
    raise undefined_column using message = ${literal(`${who} the column "`)} || step.name
      || ${literal(`", which the table ${table} lacks. ${Mistakes.exactly}`)} || coalesce(': "' || step.meant || '"', '');
  end loop;`
}
