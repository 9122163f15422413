/**
 * Drops the cached results of a table, or all, when change records (the triggers' log of changed rows) may be missing.
 * That is so after DDL on a table, and at a new **epoch**, which begins when PostgreSQL restarts or a trigger fails to
 * write a record. An inspection reads the tables' triggers, and gives a `Catalog`. A table may have several
 * declarations, and the first `Rule` stands for it in maps and metrics.
 *
 * A transaction that is open at such a moment is **in doubt**: it may have written without a record. So the drop is
 * repeated when it ends. After DDL, that concerns only the one table, since only its triggers can have failed:
 *
 * 1. Somebody replaces the trigger function of `todos`, which takes no lock on the table.
 * 2. A transaction updates a todo, and leaves no record.
 * 3. The migration restores the function. A process drops the entries of `todos`, and loads the old row again.
 * 4. The transaction commits, and the process drops those entries once more.
 */
import type { Rule } from "../../tables/declare/Rule.ts"
import type { Position } from "../memory/History.ts"
import type { Memory } from "../memory/Memory.ts"
import * as Snapshot from "../memory/Snapshot.ts"
import type { Declarations } from "./Declarations.ts"
import type { Catalog } from "./InspectedCatalog.ts"
import type { Cause, Meter } from "./Meter.ts"
import type { Answer } from "./Queries.ts"

/** An epoch is the server's identity, followed by the time of the last lost record. */
const serverOf = (epoch: string) => epoch.slice(0, epoch.lastIndexOf(" "))

/** The transactions that were open at an inspection: those in its snapshot, and from `xmax` to the first unused id. */
const openAt = ({ open, xmax }: Snapshot.Snapshot, { inspected }: Catalog) => [
  ...open,
  ...Array.from({ length: inspected.unused - xmax }, (_, at) => xmax + at)
]

export class Drops {
  private readonly declarations: Declarations
  private readonly memory: Memory
  private readonly meter: Meter
  /** The ids of the in-doubt transactions, by table. The key undefined stands for all tables. */
  readonly #inDoubt = new Map<Rule | undefined, ReadonlyArray<number>>()

  constructor(declarations: Declarations, memory: Memory, meter: Meter) {
    this.declarations = declarations
    this.memory = memory
    this.meter = meter
  }

  /**
   * Drops entries, after the answer's records have expired their tags (`expired`). `before` and `catalog` are the
   * latest inspection before and after this answer, and so the same object unless the answer has a new one.
   * `isRedefined` says that an entry was invalidated because a view or a function that it uses has changed. Here that
   * is only counted.
   */
  apply(
    { epoch, notes }: Answer,
    position: Position,
    [before, catalog]: ReadonlyArray<Catalog | undefined>,
    expired: Iterable<string>,
    isRedefined: boolean
  ): void {
    // The key undefined stands for all tables.
    const causes = new Map<Rule | undefined, Cause>()
    // A record of unknown rows, as of a `TRUNCATE`, says only that its table has changed. It counts as a drop too.
    for (const tag of expired) {
      const table = this.declarations.withUnknownRows(tag)
      if (table !== undefined) causes.set(table, "unknown_rows")
    }
    // An in-doubt transaction that the snapshot sees has ended, so its table is dropped again.
    for (const [table, xids] of this.#inDoubt) {
      const open = xids.filter((xid) => !Snapshot.sees(position.snapshot, xid))
      if (open.length < xids.length) causes.set(table, "open_transaction")
      this.#holdInDoubt(table, open)
    }
    // `notes` are the answer's records, and null means that some may be missing.
    if (notes === null) causes.set(undefined, "missed_notes")
    if (catalog !== undefined && catalog !== before) {
      const open = openAt(position.snapshot, catalog)
      if (before?.inspected.epoch === epoch) {
        for (const rule of catalog.changedSince(before)) {
          const [table = rule] = this.declarations.ofTable(rule)
          causes.set(table, "ddl")
          this.#holdInDoubt(table, open)
        }
      } else {
        causes.set(undefined, serverOf(before?.inspected.epoch ?? "") === serverOf(epoch) ? "lost_note" : "restart")
        this.#inDoubt.clear()
        this.#holdInDoubt(undefined, open)
      }
    }

    const ofAll = causes.get(undefined)
    if (ofAll !== undefined) {
      this.memory.dropAll(position)
      // Before the log was first read, there was nothing to drop.
      if (before !== undefined) this.meter.dropped(ofAll)
      return
    }
    for (const [table, cause] of causes) {
      // A record of unknown rows has expired the table's readers already, and its transaction is known.
      if (table !== undefined && cause !== "unknown_rows")
        for (const { name } of this.declarations.ofTable(table))
          for (const tag of this.declarations.tableTagsOf(name)) this.memory.dropTable(tag, position)
      this.meter.dropped(cause, table)
    }
    // DDL on a declared table also sets `isRedefined`, and must not be counted twice.
    if (isRedefined && !causes.values().some((cause) => cause === "ddl")) this.meter.dropped("definition")
  }

  #holdInDoubt(table: Rule | undefined, xids: ReadonlyArray<number>): void {
    if (xids.length === 0) this.#inDoubt.delete(table)
    else this.#inDoubt.set(table, xids)
  }
}
