/**
 * The SQL that installs the outbox. Definitions take no parameters, so every name and text in them goes through one of
 * the functions that quote.
 */
import type { Rule } from "./Rule.js"

const identifier = (name: string) => `"${name.replaceAll('"', '""')}"`

/** An escape string means the same whatever `standard_conforming_strings` is. */
const literal = (text: string) =>
  `${text.includes("\\") ? "E" : ""}'${text.replaceAll("\\", "\\\\").replaceAll("'", "''")}'`

/** Puts code between dollar quotes that do not occur in it. */
const body = (code: string, tag = "ghostdb"): string =>
  code.includes(`$${tag}$`) ? body(code, `${tag}_`) : `$${tag}$\n${code}\n$${tag}$`

const qualified = (schema: string | undefined, name: string) =>
  schema === undefined ? identifier(name) : `${identifier(schema)}.${identifier(name)}`

/** The channel of `NOTIFY`. */
export const channel = "ghostdb_outbox"

/** The table of notes, quoted. */
export const notesIn = (schema: string): string => qualified(schema, "ghostdb_outbox")

/** The table of a rule, quoted. */
export const tableOf = (rule: Rule): string => qualified(rule.schema, rule.table)

/** The signature of a rule's trigger function, quoted. */
export const functionOf = (schema: string, name: string): string => `${qualified(schema, `ghostdb_outbox_${name}`)}()`

/** Whether the source of a trigger function notes all columns of a rule. */
export const notesColumns = (source: string, rule: Rule): boolean =>
  rule.columns.every((column) => source.includes(textOf("new", column)))

/** JSON writes dates in ISO 8601 whatever the writer's session prefers, and as a text a bigint keeps its digits. */
const textOf = (row: string, column: string) => `to_jsonb(${row}.${identifier(column)}) #>> '{}'`

const noteOf = (row: string, { columns }: Rule) =>
  `jsonb_build_object(${columns.map((column) => `${literal(column)}, ${textOf(row, column)}`).join(", ")})`

/**
 * `due` is when a process may take the note: a new one at once and before all others, a taken one when its lease has
 * ended, and a rejected one never.
 */
const createNotes = (notes: string) => `
  if to_regclass(${literal(notes)}) is null then
    create table if not exists ${notes} (
      id bigint generated always as identity primary key,
      rule text not null,
      data jsonb not null,
      noted timestamptz not null default clock_timestamp(),
      due timestamptz not null default '-infinity',
      error text
    );
    create index if not exists ghostdb_outbox_due on ${notes} (rule, due, id);
    create index if not exists ghostdb_outbox_noted on ${notes} (rule, noted) where error is null;
  end if;`

/** The function runs with its owner's rights, so that other programs need no rights on the table of notes. */
const createFunction = (schema: string, rule: Rule, notifies: boolean) => {
  const insert = `insert into ${notesIn(schema)} (rule, data)`
  const name = literal(rule.name)
  const allRows = `${insert} select distinct ${name}, ${noteOf("old", rule)} from `
  const code = `  begin
    if tg_op = 'TRUNCATE' then
      execute ${literal(allRows)} || tg_relid::regclass || ' as old';
    end if;
    if tg_op in ('UPDATE', 'DELETE') then
      ${insert} values (${name}, ${noteOf("old", rule)});
    end if;
    if tg_op = 'INSERT' or tg_op = 'UPDATE' and ${noteOf("new", rule)} <> ${noteOf("old", rule)} then
      ${insert} values (${name}, ${noteOf("new", rule)});
    end if;${notifies ? `\n    perform pg_notify(${literal(channel)}, 'changed');` : ""}
    return null;
  end`
  return `
  create or replace function ${functionOf(schema, rule.name)} returns trigger language plpgsql
  security definer set search_path = pg_catalog, pg_temp set timezone = 'UTC' as ${body(code)};
  revoke all on function ${functionOf(schema, rule.name)} from public;`
}

/**
 * Creates a trigger on those of the tables that lack it, so that a second run locks none of them. With `enable always`,
 * it also fires for rows that logical replication writes.
 */
const createTrigger = (tables: string, name: string, event: string, action: string) => `
  for target in ${tables} except select tgrelid::regclass from pg_trigger where tgname = ${literal(name)} loop
    execute ${literal(`create trigger ${identifier(name)} ${event} on `)} || target || ${literal(` ${action}`)};
    execute 'alter table ' || target || ${literal(` enable always trigger ${identifier(name)}`)};
  end loop;`

/**
 * All triggers of a rule's name share one function. Replacing it with one that names other columns would make each write
 * to a table without those columns fail, so the migration fails instead.
 */
const checkOtherTables = (schema: string, rule: Rule) => {
  const before = literal(`the rule ${identifier(rule.name)} is also installed on the table `)
  const after = literal(", which lacks one of its columns: give the rule another name, or run Outbox.removal first")
  return `
  for target in select distinct tgrelid::regclass from pg_trigger
  where tgfoid = to_regprocedure(${literal(functionOf(schema, rule.name))}) loop
    if not array[${rule.columns.map(literal).join(", ")}]::name[]
      <@ array(select attname from pg_attribute where attrelid = target) then
      raise exception using message = ${before} || target || ${after};
    end if;
  end loop;`
}

/** Partitions inherit a row trigger, even those that are made later, but each needs its own trigger for `TRUNCATE`. */
const install = (schema: string, rule: Rule, notifies: boolean) => {
  const table = `${literal(tableOf(rule))}::regclass`
  const execute = `execute function ${functionOf(schema, rule.name)}`
  // A wrong column must fail the migration, and not the first write to the table.
  const probe = `select ${noteOf("old", rule)} from ${tableOf(rule)} as old limit 0`
  return [
    `\n  execute ${literal(probe)};`,
    checkOtherTables(schema, rule),
    createFunction(schema, rule, notifies),
    createTrigger(
      `select ${table}`,
      `ghostdb_rows_${rule.name}`,
      "after insert or update or delete",
      `for each row ${execute}`
    ),
    createTrigger(
      `select ${table} union select relid from pg_partition_tree(${table})`,
      `ghostdb_truncate_${rule.name}`,
      "before truncate",
      `for each statement ${execute}`
    )
  ].join("")
}

/** Any driver can run one statement, and it is atomic. The lock makes processes that start together take turns. */
const statement = (steps: string) =>
  `do ${body(`declare
  target regclass;
begin
  perform pg_advisory_xact_lock(hashtext('ghostdb_outbox'));${steps}
end`)}`

/** Creates what is missing of the table of notes and of the rules' triggers. */
export const up = (schema: string, rules: ReadonlyArray<Rule>, notifies: boolean): string =>
  statement([createNotes(notesIn(schema)), ...rules.map((rule) => install(schema, rule, notifies))].join("\n"))

/** Drops the triggers and the notes of a rule. */
export const down = (schema: string, name: string): string =>
  statement(`
  drop function if exists ${functionOf(schema, name)} cascade;
  delete from ${notesIn(schema)} where rule = ${literal(name)};`)
