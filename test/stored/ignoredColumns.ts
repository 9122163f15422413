/** The tables of `ignored.sql`, which have `ignoredColumns`, with their readers and writes. */
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import { value } from "../outbox/support.ts"
import { notesOf, processesOf, type Reader } from "./declaredTables.ts"

const tables = {
  // Neither the order of a list nor a repeated column changes the names.
  members: Outbox.table("members", { team: "integer" }, { ignoredColumns: ["visits", "Seen at", "visits"] }),
  flags: Outbox.table("flags", {}, { ignoredColumns: [] })
}

const members = 'create table members (team int, name text, visits int, "Seen at" date)'
const flags = "create table flags (is_on bool)"

/** The statements that make the tables. */
export const schemas = {
  plain: [members, flags],
  partitioned: [
    `${members} partition by list (team)`,
    "create table first_members partition of members for values in (1)",
    "create table other_members partition of members default",
    flags
  ]
}

const readers = {
  all: { rows: ({ members }) => members.all },
  first: { rows: ({ members }) => members.where({ team: 1 }) },
  second: { rows: ({ members }) => members.where({ team: 2 }) },
  tenant: { rows: ({ members }) => members.where({ team: 1 }), tenant: "a:b" },
  flags: { rows: ({ flags }) => flags.all }
} satisfies Record<string, Reader<typeof tables>>

export const { expectUpgrade, migration, readerNames, storedTags } = processesOf(tables, readers)

const ofFirst = ["all", "first", "tenant"] as const

/** Statements, and the readers that each invalidates. Together they leave the tables empty. */
export const writes: ReadonlyArray<readonly [statement: string, ended: ReadonlyArray<keyof typeof readers>]> = [
  ["insert into members values (1, 'Ann', 0)", ofFirst],
  [`update members set visits = 1, "Seen at" = '2026-01-01'`, []],
  ["update members set name = name", []],
  ["update members set name = 'Bea', visits = 2", ofFirst],
  // In a partitioned table, this moves the row.
  ["update members set team = 2", [...ofFirst, "second"]],
  ["delete from members", ["all", "second"]],
  ["insert into flags values (true)", ["flags"]],
  ["update flags set is_on = true", []],
  ["update flags set is_on = false", ["flags"]],
  ["truncate flags", ["flags"]]
]

/** Runs the writes, and gives the notes of each. */
export const writtenNotes = Effect.forEach(writes, ([statement]) => notesOf(statement))

/** The names of the tables' triggers, each with that of its function. A layer finds its triggers by them. */
export const triggerNames = Effect.map(
  value(`select json_object_agg(tgname, tgfoid::regproc order by tgname) from pg_trigger
    where tgrelid in ('members'::regclass, 'flags'::regclass)`),
  (names): unknown => JSON.parse(names)
)
