/**
 * A program of the outbox's model: what its stores read, how its processes are set up, what they and another program
 * do, and what goes wrong meanwhile. It is plain JSON whose optional members may be left out. All times are
 * milliseconds.
 */
import type { Namespace } from "../Program.ts"

export interface Program {
  /** What a program that is kept shows. */
  readonly name?: string
  readonly seed: number
  readonly server: { readonly kind: "nodes" | "redis"; readonly isCluster?: true }
  readonly stores: ReadonlyArray<StorePlan>
  readonly processes: ReadonlyArray<ProcessPlan>
  readonly steps: ReadonlyArray<Step>
  readonly troubles: ReadonlyArray<Trouble>
  /** All layers have the option `trustRestarts`. */
  readonly trustsRestarts?: true
  /** A further process with the declared tables and another cache starts at this time, and only idles. */
  readonly secondCache?: { readonly at: number; readonly isOff?: true }
}

/** All have the same columns. `todos.org` refers to a user and cascades, and `events` is partitioned by `org`. */
export const tables = ["users", "todos", "events"] as const
export type Table = (typeof tables)[number]

/** The keys of each store, which are also the values of `id` and `org`. */
export const keys = [1, 2, 3] as const

/** The values of `team`. They are the names of namespaces, so that a rule can take a row's tenant from it. */
export const teams = ["x", "y", null] as const

/** The columns that no load reads, so that a process may ignore them. */
export const counters = ["views", "tries"] as const
export type Counter = (typeof counters)[number]

export interface Row {
  readonly id: number
  readonly org: number | null
  readonly team: string | null
}

/** The rows that a load reads of one table. */
export interface Source {
  readonly table: Table
  /** How the key selects the rows. Without it, the load reads all of them. A rule selects by `org`, or else by `id`. */
  readonly by?: "id" | "org" | "team" | "list" | "id and org"
  /** A rule removes the key or expires a tag, and the load declares nothing. */
  readonly rule?: "keys" | "tags"
}

export interface StorePlan {
  readonly sources: ReadonlyArray<Source>
  /** Its load also reads the same key of the next store. */
  readonly hasPart?: true
  /** Its load calls `Outbox.reads` before each query, instead of once for all. */
  readonly declaresEach?: true
  /** It is read only by `getOrElseMany`, and a key without rows is cached as an absence. */
  readonly hasAbsences?: true
  readonly lock?: true
  /** It is an `Outbox.query`, which has no batches, absences or rules. */
  readonly query?: {
    readonly isLocal?: true
    /** Its option `reads` names only the first source. The load declares each other one before or after its query. */
    readonly declaresRest?: "before" | "after"
    /** Its values are served for an hour past their TTL, and it caches the failure `Gone`. */
    readonly reloads?: ReloadPlan
  }
}

export interface ReloadPlan {
  readonly maxReloads?: number
  readonly replacesStale?: true
  /** Without this, the failures have a TTL of 0. */
  readonly failureTtl?: number
}

export interface ProcessPlan {
  readonly pollInterval?: number
  /** A declared table that its layer does not get. */
  readonly lacks?: Table
  /** It is of an earlier deploy, which declares only the column `id`. */
  readonly isEarlier?: true
  /** It declares `team` with the kind `"secret"`, and gives `where` the teams as `Redacted`. */
  readonly hasSecret?: true
  /** The option of all its declared tables. */
  readonly ignoredColumns?: ReadonlyArray<Counter>
  readonly lacksSingleWrites?: true
  /** Its statements and its layer use a pool behind `Outbox.driver`, in place of an SQL client. */
  readonly hasDriver?: true
  /** With a driver, its layer has a second pool, and does not share that one. */
  readonly hasOwnPool?: true
  /** Without a driver, its layer has a second SQL client. One behind a pooler would have another address. */
  readonly ownClient?: { readonly hasOtherAddress?: true }
  /** It runs the code of the previous release. */
  readonly isReleased?: true
  readonly failOpen?: true
  readonly near?: { readonly listens?: true; readonly consistent?: true; readonly shareValues?: true }
  /** It is another service, with a cache in its memory, whose `search_path` finds other tables of the same names. */
  readonly isNeighbour?: true
  /** A neighbour that declares its tables with their `schema` does not share their notes. */
  readonly namesSchema?: true
}

/** Actions that run in their order, each in its own process. Those of a process that does not run are left out. */
export interface Step {
  readonly at: number
  readonly actions: ReadonlyArray<Action>
}

/** Without a process, an action is made by another program, which knows nothing of the cache. */
export type Action = { readonly process?: number } & (Call | Operation)

export type Call =
  | Read
  | Statement
  | Transaction
  | Alteration
  | { readonly do: "awaitApplied" }
  | { readonly do: "flush" }
  | { readonly do: "drop query function" }

/**
 * A restore brings back the program's first rows from a dump, and is left out unless all processes are stopped. A
 * restart gives the database a new start time, and leaves the breaking of connections to a trouble.
 */
export type Operation =
  { readonly do: "start" } | { readonly do: "stop" | "crash" } | { readonly do: "restore" } | { readonly do: "restart" }

export interface Read {
  readonly do: "read"
  readonly store: number
  readonly keys: ReadonlyArray<number>
  /** It is one `getOrElseMany`, instead of a `getOrElse` for each key. */
  readonly isBatch?: true
  readonly namespace?: Namespace
  /** How long a load takes after its queries. */
  readonly takes?: number
  /** How often it is made in a row. */
  readonly times?: number
  /** It calls a query of the same name whose `reads` names too few rows or the wrong ones, as before a correction. */
  readonly isMisdeclared?: true
  /** In a query with `reloads`, what it loads has the TTL `briefTtl`. */
  readonly isBrief?: true
  /** In such a query, its load fails in the end. The failure has the rows, so that it can be judged as a value. */
  readonly failure?: "Gone" | "Down"
}

/** Changes the rows with this id. `put` inserts a row if there is none, and `merge` is an update by `MERGE`. */
export interface Statement {
  readonly do: "put" | "update" | "merge" | "delete" | "insert" | "truncate"
  readonly table: Table
  readonly id: number
  readonly set?: Partial<Row>
  /** An update also adds one to this column. */
  readonly increments?: Counter
  /** An update does not write its number into the rows, and so may change nothing that is read. */
  readonly keepsStamp?: true
  /** An `insert` also has so many rows that nobody reads. */
  readonly filler?: number
  /** It runs on a reserved connection in `Transactions.around`, as the transaction of a library does. */
  readonly isAround?: true
}

/** A transaction inside another is a savepoint. */
export interface Transaction {
  readonly do: "transaction"
  readonly actions: ReadonlyArray<Call>
  /** How long it stays open after its actions. */
  readonly takes?: number
  /** It also stays open until this time, so that its end can meet other writes. */
  readonly until?: number
  readonly rollsBack?: true
  /** On a driver, it reads stores without telling the cache of itself. */
  readonly isUntracked?: true
}

/** Leads to changes without a note. `lose notes` lasts to the end of its transaction. */
export interface Alteration {
  readonly do: "lose notes" | "disable triggers" | "enable triggers" | "drop partition"
  readonly table: Table
}

/**
 * An outage is one of the cache's server. A cut parts a process from the cache, a lag delays the cache's replies to it,
 * and a reset breaks its connections to the database. A backlog makes its searches for notes last until the trouble
 * ends. In a refusal, Redis answers reads and refuses writes. A stall holds back what the channel of a process's near
 * cache gets, while its commands work as before. In a failover, one node of three is down.
 */
export interface Trouble {
  readonly is: "outage" | "cut" | "lag" | "pause" | "reset" | "backlog" | "refusal" | "stall" | "failover"
  readonly at: number
  readonly lasts: number
  readonly process: number
  /** After an outage, Redis starts from a snapshot of this time. */
  readonly snapshotAt?: number
  /** A stall only delays each message by so long. */
  readonly delay?: number
  /** The node of a failover. */
  readonly node?: number
}

export const usualPollInterval = 200

/** A near cache that does not listen is late by its TTL. */
export const nearTtl = 300

export const briefTtl = 300

/** The values that a row must have in each of some columns. */
export type Selection = { readonly [Column in keyof Row]?: ReadonlyArray<Row[Column]> }

export const columnOfRule = ({ by }: Source): "id" | "org" => (by === "org" ? by : "id")

export const selectionOf = (source: Source, key: number, namespace: Namespace | undefined): Selection => {
  if (source.rule === "keys") return { [columnOfRule(source)]: [key], team: [namespace ?? null] }
  if (source.rule === "tags") return { [columnOfRule(source)]: [key] }
  switch (source.by) {
    case undefined:
      return {}
    case "team":
      return { team: [teams[key - 1] ?? null] }
    case "list":
      return { org: [key, key === keys.length ? null : key + 1] }
    case "id and org":
      return { id: [key], org: [key] }
    default:
      return { [source.by]: [key] }
  }
}

/** The sources of a store's values: its own, and then those of its part. */
export const sourcesOf = (program: Program, store: number): ReadonlyArray<Source> => {
  const { hasPart, sources = [] } = program.stores[store] ?? {}
  return hasPart ? [...sources, ...sourcesOf(program, store + 1)] : sources
}

/** The sources that the option `reads` of a query names. */
export const namedSources = ({ query, sources }: StorePlan): ReadonlyArray<Source> =>
  query?.declaresRest ? sources.slice(0, 1) : sources

/** Whether a tracked transaction applies its own notes. Otherwise it waits as a single write does. */
export const appliesOwnNotes = ({ hasDriver, ownClient }: ProcessPlan): boolean =>
  !hasDriver && !ownClient?.hasOtherAddress

export const schemaOf = (plan: ProcessPlan | undefined): string => (plan?.isNeighbour ? "neighbour" : "shop")

export const isSelected =
  (selection: Selection) =>
  (row: Row): boolean =>
    Object.entries(selection).every(([column, values]) => values.some((value) => value === Reflect.get(row, column)))
