/**
 * The SQL by which a query on the change records notices, in the same round trip, that the process's knowledge of the
 * outbox is out of date, and the parsers of its results.
 *
 * Several caches may share a database, but each queue of records is owned by one, and only that may change or delete
 * them. The **epoch** is a number in the database that grows whenever a queue passes to another cache.
 */
import { literal } from "../../tables/declare/Quote.ts"
import * as Names from "../declare/Names.ts"
import type { Snapshot } from "./Cursor.ts"

/** A result row with some columns, and those of this file. */
export type Row<Column extends string> = Readonly<
  Partial<Record<Column | "snapshot" | "rough_stamp" | "epoch", string | null>>
>

export interface VersionedSnapshot {
  readonly snapshot: Snapshot
  /** A text that changes when a migration alters the outbox, or the server restarts. Its column is `rough_stamp`. */
  readonly coarseVersion: string
  /** An outbox without ownership tables has no epoch. */
  readonly epoch?: string | undefined
}

/** The columns of a {@link VersionedSnapshot} but the epoch. `coarseVersion` is an SQL expression. */
export const snapshotColumns = (coarseVersion: string): string =>
  `txid_current_snapshot()::text as snapshot, ${coarseVersion} as rough_stamp`

export const versionedSnapshotOf = (row: Row<never> | undefined): VersionedSnapshot => {
  const [, next, running] = (row?.snapshot ?? "").split(":")
  return {
    snapshot: { next: Number(next), running: running ? running.split(",").map(Number) : [] },
    coarseVersion: row?.rough_stamp ?? "",
    epoch: row?.epoch ?? undefined
  }
}

/** The SQL that makes a write change nothing unless the database has the epoch that the process knows. */
export interface Fence {
  /** The result column `epoch`, with a comma before it. It comes last, so that it is read after the records. */
  readonly column: string
  /** It stands for `$1`, the JSON array of the records to write, and is empty if the epoch has changed. */
  readonly records: string
}

export const fenceOf = (schema: string, epoch: string | undefined): Fence =>
  epoch === undefined
    ? { column: "", records: "$1::text" }
    : {
        column: `, ${Names.epoch(schema)} as epoch`,
        records: `(case ${Names.epoch(schema)} when ${literal(epoch)} then $1::text else '[]' end)`
      }

/** How many records a fenced write has changed (its column `gone`), and the database's epoch. */
export interface FencedWrite {
  readonly count: number
  readonly epoch: string | undefined
}

export const fencedOf = ([row]: ReadonlyArray<Row<"gone">>): FencedWrite => ({
  count: Number(row?.gone),
  epoch: row?.epoch ?? undefined
})
