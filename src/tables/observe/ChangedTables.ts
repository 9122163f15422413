/**
 * The tables that an open transaction may have written so far. A read inside it must bypass the cache for these, in
 * order to see its own writes. Statements are only collected, and are resolved to tables when a read asks. Each running
 * `Outbox.layer` or `PgCache.layer` resolves them by its copy of PostgreSQL's catalog, since a transaction does not
 * tell which database it is on.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { perProcess } from "../../core/model/perProcess.ts"
import * as SessionChanges from "../text/SessionChanges.ts"

/**
 * The tables that a statement may write, as their tags spell them, or undefined if that may be any. `hasWritten` says
 * whether its transaction has sent a statement that looks like a write.
 */
export type WrittenBy = (text: string, hasWritten: boolean) => ReadonlyArray<string> | undefined

const catalogs = perProcess("Observe/catalogs", () => new Set<WrittenBy>())

export const addCatalog = (writtenBy: WrittenBy): Effect.Effect<void, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.sync(() => void catalogs.add(writtenBy)),
    () => Effect.sync(() => catalogs.delete(writtenBy))
  )

/** The most characters of unresolved statements that are kept for one transaction. */
const maxPendingSize = 1_000_000

export class ChangedTables {
  #tables: Set<string> | undefined
  /** The statements that are not yet resolved to `#tables`, or undefined once they exceed `maxPendingSize`. */
  #pending: Array<string> | undefined = []
  #size = 0

  add(text: string): void {
    this.#size += text.length
    if (this.#size > maxPendingSize) this.#pending = undefined
    this.#pending?.push(text)
  }

  /** The written tables, or undefined if any table may look different inside the transaction. */
  get(hasWritten: boolean): ReadonlySet<string> | undefined {
    const pending = this.#pending
    if (pending === undefined || (catalogs.size === 0 && hasWritten)) return undefined
    this.#tables ??= new Set()
    for (let text = pending.at(-1); text !== undefined; text = pending.at(-1)) {
      // A role or a setting may change any result.
      const { changes, isSessionOnly } = SessionChanges.of(text, [])
      if (changes.some(({ _tag }) => _tag !== "Savepoint")) return undefined
      // A statement that only changes its session, such as `SAVEPOINT`, writes no table.
      for (const writtenBy of isSessionOnly ? [] : catalogs) {
        const tables = writtenBy(text, hasWritten)
        if (tables === undefined) return undefined
        for (const table of tables) this.#tables.add(table)
      }
      this.#size -= text.length
      pending.pop()
    }
    return this.#tables
  }
}
