/** The table of `secrets.sql`, whose columns are of the kind `"secret"`, with its readers and writes. */
import { Effect, Redacted } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import { notesOf, processesOf, type Reader, uuid } from "./declaredTables.ts"

const tables = {
  sessions: Outbox.table("sessions", { token: "secret", device: "secret", owner: "integer" })
}

const sessions = "create table sessions (token text, device uuid, owner int)"

/** The statements that make the table. */
export const schemas = {
  plain: [sessions],
  partitioned: [
    `${sessions} partition by list (owner)`,
    "create table first_sessions partition of sessions for values in (1)",
    "create table other_sessions partition of sessions default"
  ]
}

const oddToken = "hush=é😀/\\"

/** A tag would have only the beginning of such a text, but a hash is made of all of it. */
const longToken = "hush".repeat(60)

const readers = {
  all: { rows: ({ sessions }) => sessions.all },
  token: { rows: ({ sessions }) => sessions.where({ token: "hush" }) },
  redacted: { rows: ({ sessions }) => sessions.where({ token: Redacted.make("hush") }) },
  list: { rows: ({ sessions }) => sessions.where({ token: [Redacted.make(oddToken), null] }) },
  long: { rows: ({ sessions }) => sessions.where({ token: `${longToken}1` }) },
  uuid: { rows: ({ sessions }) => sessions.where({ device: uuid }) },
  spelling: { rows: ({ sessions }) => sessions.where({ device: uuid.toUpperCase().replaceAll("-", "") }) },
  owner: { rows: ({ sessions }) => sessions.where({ owner: 1 }) },
  tenant: { rows: ({ sessions }) => sessions.where({ token: "hush" }), tenant: "a:b" }
} satisfies Record<string, Reader<typeof tables>>

export const { expectUpgrade, migration, readerNames, storedTags } = processesOf(tables, readers)

type Write = readonly [statement: string, ended: ReadonlyArray<keyof typeof readers>]

const ofHush = ["token", "redacted", "tenant"] as const

const ofFewRows: ReadonlyArray<Write> = [
  ["insert into sessions values ('hush', null, 1)", ["all", ...ofHush, "owner"]],
  // In a partitioned table, this moves the row.
  [`update sessions set token = '${oddToken}', owner = 2`, ["all", ...ofHush, "list", "owner"]],
  [`insert into sessions values ('${longToken}2', '${uuid}', 3)`, ["all", "uuid", "spelling"]],
  [`insert into sessions values ('${longToken}1', null, 4), (null, null, 4)`, ["all", "list", "long"]],
  ["delete from sessions where owner = 3", ["all", "uuid", "spelling"]]
]

const truncate: Write = ["truncate sessions", readerNames]

/** Statements, and the readers that each invalidates. Together they leave the table empty. */
export const writes: ReadonlyArray<Write> = [
  ...ofFewRows,
  // So many values expire the tag of their column.
  [
    "insert into sessions select 'hush' || n, null, 5 from generate_series(1, 1500) as n",
    ["all", ...ofHush, "list", "long"]
  ],
  truncate
]

/** Runs the writes of few rows, and gives the notes of each. */
export const writtenNotes = Effect.forEach([...ofFewRows, truncate], ([statement]) => notesOf(statement))
