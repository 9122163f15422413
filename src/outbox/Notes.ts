/**
 * The queries on the table of notes. Each is one statement, so the outbox holds no connection and no lock while it
 * waits for the cache.
 */
import type * as SqlClient from "@effect/sql/SqlClient"
import type * as SqlError from "@effect/sql/SqlError"
import * as Effect from "effect/Effect"
import * as Migration from "./Migration.js"
import type { Rule } from "./Rule.js"

/** The most notes of one rule that a process has in memory. */
export const batchSize = 1000

/**
 * For how many milliseconds other processes leave a taken note alone. The lease only saves work, since a note can be
 * applied twice. It is short so that the notes of a process that has died are applied within a second.
 */
export const lease = 500

/** A change of a row. `data` is the JSON text of the rule's columns. */
export interface Note {
  readonly id: string
  readonly data: string
}

type Query<A> = Effect.Effect<A, SqlError.SqlError>

export interface Notes {
  /** For each of the rules that has notes to apply, the age of the oldest in seconds. */
  readonly ages: (rules: ReadonlyArray<string>) => Query<ReadonlyMap<string, number>>
  /** Leases the next notes of a rule. */
  readonly take: (rule: string) => Query<ReadonlyArray<Note>>
  /** Those of the ids whose notes this database has. */
  readonly present: (ids: ReadonlyArray<string>) => Query<ReadonlyArray<string>>
  readonly remove: (ids: ReadonlyArray<string>) => Query<unknown>
  /** Ends the lease of notes. They are taken again after all new notes, so that they hold up none. */
  readonly postpone: (ids: ReadonlyArray<string>) => Query<unknown>
  /** Keeps notes with the reason, where no process takes them. */
  readonly reject: (notes: ReadonlyArray<{ readonly id: string; readonly error: string }>) => Query<unknown>
  /** Makes the rejected notes of the rules due again. */
  readonly retryRejected: (rules: ReadonlyArray<string>) => Query<unknown>
  /** Whether the rule's table has its enabled trigger, and that notes all of the rule's columns. */
  readonly isInstalled: (rule: Rule) => Query<boolean>
}

/** The elements of the first parameter, which is a JSON array. */
const elements = "jsonb_array_elements_text($1::text::jsonb)"

const hasId = `id = any (array(select value::bigint from ${elements}))`

export const make = (client: SqlClient.SqlClient, schema: string): Notes => {
  const notes = Migration.notesIn(schema)
  const sql = client.withoutTransforms()
  // Parameters and results are texts, which no driver's type parsers change. A prepared statement would keep the plan
  // that was made for an empty table.
  const query = <A extends object>(text: string, ...parameters: ReadonlyArray<string>) =>
    sql.unsafe<A>(text, [...parameters]).unprepared
  return {
    ages: (rules) =>
      query<{ readonly name: string; readonly age: string }>(
        `select name, extract(epoch from clock_timestamp() - noted)::text as age from ${elements} as rules (name),
         lateral (select noted from ${notes} where rule = name and error is null order by noted limit 1) as oldest`,
        JSON.stringify(rules)
      ).pipe(Effect.map((rows) => new Map(rows.map(({ age, name }) => [name, Number(age)])))),
    take: (rule) =>
      query<Note>(
        `update ${notes} set due = clock_timestamp() + interval '${lease} milliseconds' where id = any (array(
           select id from ${notes} where rule = $1 and due <= now()
           order by due, id limit ${batchSize} for update skip locked
         )) returning id::text, data::text`,
        rule
      ),
    present: (ids) =>
      query<{ readonly id: string }>(`select id::text from ${notes} where ${hasId}`, JSON.stringify(ids)).pipe(
        Effect.map((rows) => rows.map(({ id }) => id))
      ),
    remove: (ids) => query(`delete from ${notes} where ${hasId}`, JSON.stringify(ids)),
    postpone: (ids) => query(`update ${notes} set due = now() where error is null and ${hasId}`, JSON.stringify(ids)),
    reject: (rejected) =>
      query(
        `update ${notes} as note set due = 'infinity', error = rejected.error
         from jsonb_to_recordset($1::text::jsonb) as rejected (id bigint, error text) where note.id = rejected.id`,
        JSON.stringify(rejected)
      ),
    retryRejected: (rules) =>
      query(
        `update ${notes} set due = now(), error = null where due = 'infinity' and rule in (select * from ${elements})`,
        JSON.stringify(rules)
      ),
    isInstalled: (rule) =>
      query<{ readonly source: string }>(
        `select prosrc as source from pg_trigger join pg_proc on pg_proc.oid = tgfoid
         where tgrelid = to_regclass($1) and tgfoid = to_regprocedure($2) and tgenabled in ('O', 'A')`,
        Migration.tableOf(rule),
        Migration.functionOf(schema, rule.name)
        // The rule has one trigger for rows, and one for `TRUNCATE`.
      ).pipe(Effect.map((rows) => rows.filter(({ source }) => Migration.notesColumns(source, rule)).length === 2))
  }
}
