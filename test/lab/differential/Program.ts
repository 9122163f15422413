/** A program of SQL with its set-up and its faults, as plain data. */

export const drivers = ["pool", "client", "postgres.js", "effect"] as const

export const setUps = ["own", "shared"] as const

/** A text of one or several statements. With `values`, even an empty list, it is a template on postgres.js. */
export interface Query {
  readonly kind: "query"
  readonly text: string
  readonly values?: ReadonlyArray<number | undefined>
}

/** A transaction, or a savepoint if it is in one. Without `texts`, it is the driver's usual one. */
export interface Transaction {
  readonly kind: "transaction"
  readonly steps: ReadonlyArray<Step>
  readonly commits: boolean
  /** The statements by which the program itself begins and ends it. */
  readonly texts?: { readonly begin: string; readonly end: string }
}

export type Step =
  | Query
  | Transaction
  /** These queries are sent without waiting for each other. */
  | { readonly kind: "burst"; readonly queries: ReadonlyArray<Query> }
  | { readonly kind: "copy in"; readonly text: string; readonly lines: ReadonlyArray<string> }
  | { readonly kind: "copy out" | "cursor"; readonly text: string }
  /** The driver's `end()` is called while this query is under way. */
  | { readonly kind: "end"; readonly query: Query }

/**
 * A step that commits at most once, and reads and writes only the rows with its `id`. So its results depend neither on
 * the order of the callers nor on what a fault has done to other units.
 */
export interface Unit {
  readonly id: number
  readonly step: Step
}

/** Units that run one after the other, until one loses its connection or times out. */
export interface Job {
  readonly units: ReadonlyArray<Unit>
  /** Where they run. "unheard" is a held connection without a listener for its errors, as Kysely holds one. */
  readonly on: "pool" | "held" | "unheard"
}

/** What happens to some connections. "terminate" is the server's own way to end them, as at a failover. */
export interface Trouble {
  readonly of: "application" | "layer" | "both" | "cache"
  readonly does: "stall" | "drop" | "terminate"
  /** How long a stall lasts, or a dropped cache stays away. No verdict depends on it. */
  readonly millis: number
}

/** A trouble that a request sets off: the first that contains `word`, or the one that comes `skip` requests later. */
export interface Trap {
  readonly kind: "trap"
  readonly trouble: Trouble
  readonly word: string
  readonly skip: number
  /** Whether that request still reaches the server. */
  readonly arrives: boolean
  /** Whether the callers start only when the trap has sprung, so that a request of the layer springs it. */
  readonly isAwaited: boolean
}

/**
 * The cache is away, or the layer gets no connection, until the `readers` have been served. They start when the database
 * has confirmed each writer's write, and the `trouble` has happened. So both meet writes that wait for their
 * invalidation.
 */
export interface Outage {
  readonly kind: "outage"
  readonly cause: "the cache hangs" | "the cache dies" | "the layer gets no connection"
  readonly writers: ReadonlyArray<{ readonly job: Job; readonly write: number }>
  readonly trouble: Trouble | undefined
  readonly readers: ReadonlyArray<Job>
}

/** Callers that run at the same time, each with its jobs. A phase begins when the fault of the one before is over. */
export interface Phase {
  readonly callers: ReadonlyArray<ReadonlyArray<Job>>
  readonly fault?: Trap | Outage
}

export interface Setting {
  readonly driver: (typeof drivers)[number]
  /** Whether the layer has a pool of its own, or gets the application's driver. */
  readonly setUp: (typeof setUps)[number]
  readonly hasPgBouncer: boolean
  /** The most connections of the application. */
  readonly size: number
  /** Whether a Client of pg is in pipeline mode. */
  readonly pipelines: boolean
  /** Whether a library follows the clients of a Pool of pg by its events, and refuses one that it does not know. */
  readonly tracksClients: boolean
  /** pg's `query_timeout` and `connectionTimeoutMillis`. 0 means none. */
  readonly queryTimeout: number
  readonly connectTimeout: number
  /** The milliseconds that a request takes to the database. */
  readonly latency: number
  readonly pollMillis: number
  /** Whether the cache's deadline is an hour. Otherwise it is so short that the writers outlast an outage. */
  readonly isPatient: boolean
  /** The option of the declared table. */
  readonly ignoredColumns: ReadonlyArray<string> | undefined
}

export interface Program {
  readonly seed: number
  readonly setting: Setting
  /** Only the last phase may end the driver, or drop the connection of a Client. */
  readonly phases: ReadonlyArray<Phase>
}

/** All units of a phase. */
export const unitsOf = ({ callers, fault }: Phase): ReadonlyArray<Unit> =>
  [
    ...(fault?.kind === "outage" ? [...fault.writers.map(({ job }) => job), ...fault.readers] : []),
    ...callers.flat()
  ].flatMap(({ units }) => units)
