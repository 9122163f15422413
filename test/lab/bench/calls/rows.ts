/** The rows of the tables: the calls that applications make, and the libraries that each is compared with. */
import type { queries } from "./shop.ts"
import type { shapes } from "./values.ts"

/** The other libraries, by the headings of their columns. */
export const others = ["cache-manager", "bentocache", "Effect"] as const

export type Library = "effect-ghostdb" | (typeof others)[number]

/** What the rows of a request have, whatever its loads are. */
interface Request {
  /** The process has a near cache that listens to the writes of others. */
  readonly nearCache?: "eventual" | "consistent" | undefined
  /** A call reads five keys, one after the other. With a consistent near cache, it does so in `together`. */
  readonly readsFive?: true
}

/** Where a call's five keys are, counted from its own. They are far apart, so that no two callers share a read. */
export const fiveOffsets = [0, 50, 100, 150, 200]

/** A call whose load gives a value at once. */
export interface Row extends Request {
  readonly label: string
  /**
   * A `near` call is a hit in the process's own memory, a `limit` calls a rate limiter, and a `write` is a `put`. A `get`
   * is the client's own, without a store.
   */
  readonly call: "hit" | "miss" | "near" | "limit" | "write" | "delete" | "get"
  readonly shape: keyof typeof shapes
  readonly hasTags?: true
  readonly sharesValues?: true
  /** The entries were loaded in one batch of so many keys, whose loader read as many keys of another store. */
  readonly nestedBatch?: number
  /** The server is one of this package's nodes, in place of Redis. */
  readonly isOnNode?: boolean
  readonly beside: ReadonlyArray<(typeof others)[number]>
}

/** What a read of PostgreSQL is compared with. "no cache" is the query itself. */
export type Reader = "effect-ghostdb" | "no cache" | "ioredis" | "bentocache"

/** A call whose load is a query of declared tables. */
export interface ReadRow extends Request {
  readonly label: string
  /** A `near` call is a hit in the process's own memory, and a `reload` is a miss after a write. */
  readonly call: "hit" | "near" | "reload"
  readonly query: keyof typeof queries
  /** The load names the joined rows after the query, in place of their whole table. */
  readonly namesJoinedRows?: true
  readonly beside: ReadonlyArray<Reader>
}

/** The number of concurrent callers. A near hit and a read of a nested batch are measured with a lone caller. */
export const inFlightOf = (row: Row | ReadRow): number =>
  "shape" in row && (row.call === "near" || row.nestedBatch !== undefined) ? 1 : 64

export const rows: ReadonlyArray<Row> = [
  { label: "hit of a record", call: "hit", shape: "record", beside: ["cache-manager", "bentocache"] },
  { label: "hit of a list", call: "hit", shape: "list", beside: ["cache-manager", "bentocache"] },
  { label: "hit with two tags", call: "hit", shape: "record", hasTags: true, beside: ["bentocache"] },
  { label: "miss of a record", call: "miss", shape: "record", beside: ["cache-manager", "bentocache"] },
  { label: "miss with two tags", call: "miss", shape: "record", hasTags: true, beside: ["bentocache"] },
  { label: "near hit of a record", call: "near", shape: "record", beside: others },
  { label: "near hit of a list", call: "near", shape: "list", beside: others },
  {
    label: "near hit of a list, with `shareValues`",
    call: "near",
    shape: "list",
    sharesValues: true,
    beside: ["Effect"]
  },
  { label: "rate limit", call: "limit", shape: "record", beside: ["Effect"] }
]

/** The calls that cost their server much, on Redis and on a node. */
export const serverRows: ReadonlyArray<Row> = [false, true].flatMap((isOnNode): ReadonlyArray<Row> => {
  const [on, common] = [isOnNode ? "on a node" : "on Redis", { shape: "text", isOnNode, beside: [] } as const]
  return [
    { ...common, label: `put, ${on}`, call: "write" },
    { ...common, label: `delete, ${on}`, call: "delete" },
    { ...common, label: `hit from a nested batch of 2,000, ${on}`, call: "hit", nestedBatch: 2000 }
  ]
})

/** The further calls whose bytes are compared with those of the previous release. */
export const byteRows: ReadonlyArray<Row> = [
  { label: "write of a record", call: "write", shape: "record", beside: [] },
  { label: "hit of a record, on a node", call: "hit", shape: "record", isOnNode: true, beside: [] },
  { label: "the client's `get`, on a node", call: "get", shape: "text", isOnNode: true, beside: [] }
]

export const readRows: ReadonlyArray<ReadRow> = [
  { label: "hit of one row", call: "hit", query: "user", beside: ["no cache", "ioredis", "bentocache"] },
  { label: "hit of a join", call: "hit", query: "todos", beside: ["no cache", "ioredis", "bentocache"] },
  { label: "hit, joined rows named", call: "hit", query: "todos", namesJoinedRows: true, beside: [] },
  { label: "near hit", call: "near", query: "todos", beside: ["bentocache"] },
  { label: "miss after a write", call: "reload", query: "todos", beside: ["ioredis", "bentocache"] },
  {
    label: "miss after a write, behind a consistent near cache",
    call: "reload",
    query: "todos",
    nearCache: "consistent",
    beside: []
  }
]

/** A request that reads five rows by their keys. */
export const requestRow: ReadRow = {
  label: "five reads in a row",
  call: "hit",
  query: "user",
  readsFive: true,
  beside: []
}

/** The calls of a consistent near cache that are compared with those of a client without a near cache. */
export const consistentRows: ReadonlyArray<Row> = [
  { label: "five records in a row", call: "hit", shape: "record", readsFive: true, beside: [] },
  { label: "one record", call: "hit", shape: "record", beside: [] },
  { label: "a list, with `shareValues`", call: "hit", shape: "list", sharesValues: true, beside: [] },
  { label: "a write", call: "write", shape: "record", beside: [] }
]

/** What a process does to PostgreSQL. */
export interface WriteRow {
  readonly label: string
  /** A `statement` and a `transaction` go through Effect SQL. An `idle` process only runs the outbox's layer. */
  readonly work: "statement" | "transaction" | "driver" | "idle"
  /** How many tables it declares. */
  readonly tables: number
  /** How many transactions of other programs are open meanwhile. */
  readonly open: number
  /** Whether its statement changes three tables, and not one. */
  readonly changesThree?: true
  /** The option `ignoredColumns`. The write changes the column `n`. */
  readonly ignoredColumns?: ReadonlyArray<string>
  /** The size of a text in the row that cannot be compressed. */
  readonly kilobytes?: number
}

export const writeRows: ReadonlyArray<WriteRow> = [
  { label: "a write with `singleWrites`, 2 tables", work: "statement", tables: 2, open: 0 },
  { label: "the same, 50 tables, 40 open transactions", work: "statement", tables: 50, open: 40 },
  { label: "a tracked transaction, 2 tables", work: "transaction", tables: 2, open: 0 },
  { label: "a write through `Outbox.driver`, 2 tables", work: "driver", tables: 2, open: 0 },
  { label: "the same, changing 3 tables", work: "driver", tables: 3, open: 0, changesThree: true },
  { label: "a real change, with `ignoredColumns`", work: "driver", tables: 2, open: 0, ignoredColumns: [] },
  { label: "an ignored change", work: "driver", tables: 2, open: 0, ignoredColumns: ["n"] },
  {
    label: "an ignored change in a row of 250 KB",
    work: "driver",
    tables: 2,
    open: 0,
    ignoredColumns: ["n"],
    kilobytes: 250
  },
  {
    label: "an ignored change in a row of 10 MB, which invalidates",
    work: "driver",
    tables: 2,
    open: 0,
    ignoredColumns: ["n"],
    kilobytes: 10_000
  },
  { label: "an idle process, 100 tables, 40 open transactions", work: "idle", tables: 100, open: 40 }
]

/** A read that no cache serves, on a driver with and without `Outbox.driver`. */
export interface DriverRow {
  readonly label: string
  readonly driver: "pg" | "postgres.js"
  readonly isLong?: true
}

export const driverRows: ReadonlyArray<DriverRow> = [
  { label: "on pg", driver: "pg" },
  { label: "on pg, with a text of 2 KB", driver: "pg", isLong: true },
  { label: "on postgres.js", driver: "postgres.js" }
]
