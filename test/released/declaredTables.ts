/** The declared tables of each release's `tables.sql`, their readers, and processes that watch them. */
import { deepStrictEqual } from "node:assert/strict"
import { Context, Effect, Layer, Option, Record, Schema } from "effect"
import type { GhostDB } from "effect-ghostdb"
import type { LayerOptions, Rows, Rule } from "effect-ghostdb/Outbox"
import { noPolls, notes, run, session, value } from "../outbox/support.ts"
import { host } from "../support/host.ts"
import { patient } from "./namedStores.ts"
import { type Release, sources } from "./releases.ts"

/** The tables, as a program of this release declares them. */
export const of = ({ Outbox }: Release) => ({
  todos: Outbox.table("todos", { id: "integer", org: "integer", label: "text", owner: "uuid" }),
  orgs: Outbox.table("orgs", {}, { schema: "public" }),
  lines: Outbox.table("lines/é", { "Order=id": "integer" }, { schema: "sales:eu", cache: "shop" })
})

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

export const oddText = "a=b/é %\\N"

/** A tag has only the beginning of this text. */
export const longText = "x".repeat(201)

/** What a load reads, and for which tenant. */
export interface Reader<Tables> {
  readonly rows: (tables: Tables) => Rows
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
} satisfies Record<string, Reader<ReturnType<typeof of>>>

/** The name of a reader, which is also the key of its entry. */
export type ReaderName = keyof typeof readers

/**
 * Starts a release's own client, pool and outbox, and runs effects with them. `server` is a node's address or the URL
 * of Redis. The outbox polls only at first.
 */
export const startLayers = (release: Release, server: string, tables: ReadonlyArray<Rule>, options?: LayerOptions) =>
  Effect.gen(function* () {
    const { Client, GhostDB, Outbox, Redis, SocketTransport } = release
    const limits = { attemptTimeout: "1 minute", deadline: "2 minutes" } as const
    const client = server.startsWith("redis:")
      ? Redis.layer({ url: server, ...limits })
      : Layer.provide(Client.layer({ nodes: [server], ...limits }), SocketTransport.layer)
    const layer = Layer.provideMerge(Outbox.layer(tables, { ...noPolls, ...options }), client)
    const onOwnPool = yield* session(undefined, {})
    const db = Context.get(yield* onOwnPool(Layer.build(layer)), GhostDB)
    return <A, E>(effect: Effect.Effect<A, E, GhostDB>) => Effect.provideService(effect, GhostDB, db)
  })

export const startNode = sources.NodeServer.make({ host, port: 0 })

/** A running node. */
export type Node = Effect.Success<typeof startNode>

export const claims = "ghostdb.ghostdb_outbox_claims"

/** The keys of a cache's ids begin with this. They are no marks, and each layer makes up another id. */
export const cacheIdPrefix = "\u0001outbox:cache/"

/** Empties a node and deletes the claims, if the outbox has any, so that the next process is the first on both. */
export const reset = ({ node }: Node) =>
  Effect.andThen(
    node.handle("flush", "{}"),
    run(`do $$ begin delete from ${claims}; exception when undefined_table then null; end $$`)
  )

/** Runs a statement, and gives its notes, or null. No process may be running, since it would take them. */
export const notesOf = (statement: string) =>
  Effect.gen(function* () {
    yield* run(`delete from ${notes}`, statement)
    const all = yield* value(`select json_agg(json_build_object('rule', rule, 'data', data) order by id) from ${notes}`)
    const written: unknown = JSON.parse(all)
    return written
  })

/** The members of an entry that come from declared tables. */
interface Stored {
  readonly tags: ReadonlyArray<string>
  readonly databases?: Readonly<Record<string, string>>
}

/** The processes of a program that declares these tables, and has these readers. */
export const processesOf = <Tables extends Record<string, Rule>, Name extends string>(
  declare: (release: Release) => Tables,
  readers: Record<Name, Reader<Tables>>,
  options?: LayerOptions
) => {
  const readerNames = Record.keys(readers)

  /** The SQL that installs the tables' triggers. */
  const migration = (release: Release) => release.Outbox.migration(Object.values(declare(release)))

  /** Starts a process of a release, which applies notes only in `applyNotes`. */
  const startProcess = (release: Release, server: string) =>
    Effect.gen(function* () {
      const { GhostDB, Outbox } = release
      const tables = declare(release)
      const inProcess = yield* startLayers(release, server, Object.values(tables), options)

      const entryOf = (store: string, name: Name) => {
        const { isCommon, rows, tenant } = readers[name]
        const own = GhostDB.store(store, Schema.String, { ...patient, namespace: isCommon ? "common" : "optional" })
        const within = <A, E>(effect: Effect.Effect<A, E, GhostDB>) =>
          inProcess(tenant === undefined ? effect : GhostDB.withNamespace(effect, tenant))
        return {
          load: within(own.getOrElse(name, Effect.as(Outbox.reads(rows(tables)), name))),
          isMissing: Effect.map(within(own.get(name)), Option.isNone)
        }
      }
      const missingIn = (store: string) =>
        Effect.filter(readerNames, (name) => entryOf(store, name).isMissing, { concurrency: "unbounded" })
      const applyNotes = inProcess(Outbox.awaitApplied)
      yield* applyNotes
      return {
        applyNotes,
        /** The readers that have no valid entry in the store of this name. */
        missingIn,
        /**
         * Gives each reader an entry. A layer may invalidate its tables at its start, so this can take several rounds.
         */
        fill: (store: string) =>
          Effect.forEach(readerNames, (name) => entryOf(store, name).load, { concurrency: "unbounded" }).pipe(
            Effect.andThen(missingIn(store)),
            Effect.repeat({ until: ({ length }) => length === 0 })
          )
      }
    })

  /**
   * The entries that a process of a release leaves on an empty node. The test's database must have the triggers. The
   * process ends, since one with another cache would otherwise be its guest.
   */
  const storedEntries = (release: Release, given?: Node) =>
    Effect.gen(function* () {
      const server = given ?? (yield* startNode)
      yield* reset(server)
      yield* (yield* startProcess(release, server.address)).fill("reader")
      return yield* server.node.entries
    }).pipe(Effect.scoped)

  /** What a release stores for each reader, under the only version of its entry. */
  const storedByReader = (release: Release) =>
    Effect.map(storedEntries(release), (entries) =>
      Record.map(readers, (_, name) => {
        const { value } = entries.find(({ key }) => key.endsWith(`reader:${name}`))!
        return Object.values<Stored>(JSON.parse(value).versions)[0]!
      })
    )

  /** The tags that a release stores in the entry of each reader. */
  const storedTags = (release: Release) =>
    Effect.map(storedByReader(release), (stored) => Record.map(stored, ({ tags }) => tags))

  /** The databases that a release stores in the entry of each reader. */
  const storedDatabases = (release: Release) =>
    Effect.map(storedByReader(release), (stored) => Record.map(stored, ({ databases }) => databases))

  /** The marks that a release stores for the tables, by their keys. Those of the ring depend on the node's address. */
  const storedMarks = (release: Release, node?: Node) =>
    Effect.map(storedEntries(release, node), (entries) =>
      Object.fromEntries(
        entries
          .filter(({ key }) => key.startsWith("\u0001outbox:") && !key.startsWith(cacheIdPrefix))
          .map(({ key, value }) => [key, value])
      )
    )

  /**
   * Fails unless each write ends just its readers' entries in a process of the sources: on the triggers that the
   * database has, and again after the sources' migration.
   */
  const expectUpgrade = (writes: ReadonlyArray<readonly [statements: string, ended: ReadonlyArray<Name>]>) => {
    const expectWrites = (when: string) =>
      Effect.gen(function* () {
        const { address } = yield* startNode
        const { applyNotes, fill, missingIn } = yield* startProcess(sources, address)
        for (const [statements, ended] of writes) {
          yield* Effect.all([fill("reader"), run(...statements.split("; ")), applyNotes])
          const step = `${statements.slice(0, 60)}, ${when} the migration`
          deepStrictEqual({ step, ended: new Set(yield* missingIn("reader")) }, { step, ended: new Set(ended) })
        }
      }).pipe(Effect.scoped)
    return Effect.all([expectWrites("before"), run(migration(sources)), expectWrites("after")])
  }

  return { expectUpgrade, migration, readerNames, startProcess, storedDatabases, storedMarks, storedTags }
}

export const { expectUpgrade, migration, readerNames, startProcess, storedDatabases, storedMarks, storedTags } =
  processesOf(of, readers)

/** The same program with `trustRestarts`, which has other marks. */
export const trustingRestarts = processesOf(of, readers, { trustRestarts: true })
