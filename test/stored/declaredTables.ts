/** The declared tables of `tables.sql`, their readers, and processes that watch them. */
import { deepStrictEqual } from "node:assert/strict"
import { Context, Effect, Layer, Option, Record, Schema } from "effect"
import { Client, GhostDB, NodeServer, SocketTransport } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { noPolls, notes, run, session, value } from "../outbox/support.ts"
import { host } from "../support/host.ts"
import { limits, patient } from "./places.ts"

export const tables = {
  todos: Outbox.table("todos", { id: "integer", org: "integer", label: "text", owner: "uuid" }),
  orgs: Outbox.table("orgs", {}, { schema: "public" }),
  lines: Outbox.table("lines/é", { "Order=id": "integer" }, { schema: "sales:eu", cache: "shop" })
}

const todos = "create table todos (id bigint, org int, label text, owner uuid, done bool)"
const others = [
  "create table orgs (id int)",
  'create schema "sales:eu"',
  'create table "sales:eu"."lines/é" ("Order=id" int)'
]

/** The statements that make the tables. */
export const schemas = {
  plain: [todos, ...others],
  partitioned: [
    `${todos} partition by list (org)`,
    "create table first partition of todos for values in (1)",
    "create table rest partition of todos default",
    ...others
  ]
}

export const uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"

const oddText = "a=b/é %\\N"

/** A tag has only the beginning of this text. */
const longText = "x".repeat(201)

/** What a load reads, and for which tenant. */
export interface Reader<Tables> {
  readonly rows: (tables: Tables) => Outbox.Rows
  readonly tenant?: string
  readonly isCommon?: true
}

const readers = {
  all: { rows: ({ todos }) => todos.all },
  number: { rows: ({ todos }) => todos.where({ org: 1 }) },
  digits: { rows: ({ todos }) => todos.where({ org: "-2" }) },
  bigint: { rows: ({ todos }) => todos.where({ id: 2n ** 62n }) },
  null: { rows: ({ todos }) => todos.where({ org: null }) },
  text: { rows: ({ todos }) => todos.where({ label: oddText }) },
  long: { rows: ({ todos }) => todos.where({ label: longText }) },
  uuid: { rows: ({ todos }) => todos.where({ owner: uuid.toUpperCase() }) },
  list: { rows: ({ todos }) => todos.where({ org: [3, "4", null] }) },
  empty: { rows: ({ todos }) => todos.where({ org: [] }) },
  columns: { rows: ({ todos }) => todos.where({ org: 4, label: "b" }) },
  doubtful: { rows: ({ todos }) => todos.where({ org: "007" }) },
  tenant: { rows: ({ todos }) => todos.where({ org: 1 }), tenant: "a:b" },
  common: { rows: ({ todos }) => todos.where({ org: 1 }), tenant: "a:b", isCommon: true },
  orgs: { rows: ({ orgs }) => orgs.all },
  lines: { rows: ({ lines }) => lines.all },
  order: { rows: ({ lines }) => lines.where({ "Order=id": 7 }) }
} satisfies Record<string, Reader<typeof tables>>

type Run = <A, E>(effect: Effect.Effect<A, E, GhostDB>) => Effect.Effect<A, E>

/** Starts an outbox with its own pool on a client, and runs effects with them. The outbox polls only at first. */
export const startLayers = (
  client: Layer.Layer<GhostDB, unknown>,
  tables: ReadonlyArray<Outbox.Rule>,
  options?: Outbox.LayerOptions
) =>
  Effect.gen(function* () {
    const layer = Layer.provideMerge(Outbox.layer(tables, { ...noPolls, ...options }), client)
    const onOwnPool = yield* session(undefined, {})
    const inProcess: Run = Effect.provideService(GhostDB, Context.get(yield* onOwnPool(Layer.build(layer)), GhostDB))
    return inProcess
  })

/** Runs a statement, and gives its notes, or null. No process may be running, since it would take them. */
export const notesOf = (statement: string) =>
  Effect.gen(function* () {
    yield* run(`delete from ${notes}`, statement)
    const all = yield* value(`select json_agg(json_build_object('rule', rule, 'data', data) order by id) from ${notes}`)
    const written: unknown = JSON.parse(all)
    return written
  })

/** Statements, and the readers that each invalidates. Together they leave the tables empty. */
export type Writes<Name> = ReadonlyArray<readonly [statements: string, ended: ReadonlyArray<Name>]>

/** The processes of a program that declares these tables, and has these readers. */
export const processesOf = <Tables extends Record<string, Outbox.Rule>, Name extends string>(
  tables: Tables,
  readers: Record<Name, Reader<Tables>>
) => {
  const readerNames = Record.keys(readers)
  const migration = Outbox.migration(Object.values(tables))

  /** Starts a process on a node of its own. It applies notes only in `applyNotes`. */
  const startProcess = Effect.gen(function* () {
    const { address, node } = yield* NodeServer.make({ host, port: 0 })
    const client = Layer.provide(Client.layer({ nodes: [address], ...limits }), SocketTransport.layer)
    const inProcess = yield* startLayers(client, Object.values(tables))
    const entryOf = (name: Name) => {
      const { isCommon, rows, tenant } = readers[name]
      const store = GhostDB.store("reader", Schema.String, { ...patient, namespace: isCommon ? "common" : "optional" })
      const within: Run = (effect) => inProcess(tenant === undefined ? effect : GhostDB.withNamespace(effect, tenant))
      return {
        load: within(store.getOrElse(name, Effect.as(Outbox.reads(rows(tables)), name))),
        isMissing: Effect.map(within(store.get(name)), Option.isNone)
      }
    }
    const missing = Effect.filter(readerNames, (name) => entryOf(name).isMissing, { concurrency: "unbounded" })
    const applyNotes = inProcess(Outbox.awaitApplied)
    yield* applyNotes
    // A layer may invalidate its tables at its start, so it can take several rounds to give each reader an entry.
    const fill = Effect.forEach(readerNames, (name) => entryOf(name).load, { concurrency: "unbounded" }).pipe(
      Effect.andThen(missing),
      Effect.repeat({ until: ({ length }) => length === 0 })
    )
    return { applyNotes, fill, missing, node }
  })

  /** The tags in the entry of each reader. */
  const storedTags = Effect.gen(function* () {
    const { fill, node } = yield* startProcess
    const entries = yield* Effect.andThen(fill, node.entries)
    return Record.map(readers, (_, name) => {
      const { value } = entries.find(({ key }) => key.endsWith(`reader:${name}`))!
      return Object.values<{ readonly tags: Array<string> }>(JSON.parse(value).versions)[0]!.tags
    })
  }).pipe(Effect.scoped)

  /**
   * Fails unless each write ends just its readers' entries: on the triggers that the database has, and again after
   * today's migration.
   */
  const expectUpgrade = (writes: Writes<Name>) => {
    const expectWrites = (when: string) =>
      Effect.gen(function* () {
        const { applyNotes, fill, missing } = yield* startProcess
        for (const [statements, ended] of writes) {
          yield* Effect.all([fill, run(...statements.split("; ")), applyNotes])
          const step = `${statements.slice(0, 60)}, ${when} the migration`
          deepStrictEqual({ step, ended: new Set(yield* missing) }, { step, ended: new Set(ended) })
        }
      }).pipe(Effect.scoped)
    return Effect.all([expectWrites("before"), run(migration), expectWrites("after")])
  }

  return { expectUpgrade, migration, readerNames, startProcess, storedTags }
}

export const { expectUpgrade, migration, readerNames, startProcess, storedTags } = processesOf(tables, readers)

const ofAnyTodo = ["all", "doubtful"] as const
const ofFirstOrg = ["number", "tenant", "common"] as const

export const writes: Writes<keyof typeof readers> = [
  [`insert into todos values (1, 1, '${oddText}')`, [...ofAnyTodo, ...ofFirstOrg, "text"]],
  [`insert into todos values (${2n ** 62n}, null, '${longText}')`, [...ofAnyTodo, "bigint", "null", "list", "long"]],
  [`insert into todos values (2, 9, 'b', '${uuid}'), (3, 3, 'c', null)`, [...ofAnyTodo, "columns", "uuid", "list"]],
  // In a partitioned table, this moves the row.
  ["update todos set org = -2 where id = 1", [...ofAnyTodo, ...ofFirstOrg, "digits", "text"]],
  ["delete from todos where id = 3", [...ofAnyTodo, "list"]],
  // So many values expire the tag of their column.
  ["insert into todos select generate_series(1001, 2500), 9, 'c'", [...ofAnyTodo, "bigint"]],
  ['insert into "sales:eu"."lines/é" values (8); insert into orgs values (1)', ["lines", "orgs"]],
  ['update "sales:eu"."lines/é" set "Order=id" = 7', ["lines", "order"]],
  ['truncate todos, orgs, "sales:eu"."lines/é"', readerNames]
]
