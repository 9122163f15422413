/**
 * Tracks the temporary tables on a pool's connections. A temporary `users` hides the real one on its own connection, so
 * a statement with that name may have read other rows than its plan says, and its result is not cached.
 *
 * Only the texts of statements are seen, and a `DROP` may fail or be rolled back. So a table counts as gone when each
 * connection that has made one seems to have dropped it, and PostgreSQL has then confirmed that none exists. Its answer
 * alone would not do, since it does not show a table whose transaction is still open.
 */
import * as Effect from "effect/Effect"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import type { Step } from "../text/Steps.ts"
import * as Words from "../text/Words.ts"
import { firstWordOf } from "../text/WriteDetection.ts"

/** The pool. It also stands in as the connection of a statement whose real connection is unknown. */
interface Pool {
  /** A counter that orders events. Each statement keeps the value at which it was sent. */
  version: number
  readonly run: (text: string, parameters: ReadonlyArray<string>) => Effect.Effect<string, unknown>
}

interface TablesOfName {
  /** The connections that seem to have such a table. The pool is listed once for each table on an unknown one. */
  readonly holders: Array<object>
  isConfirming: boolean
  /** The pool's `version` at which PostgreSQL confirmed that no such table exists, or infinity until then. */
  goneAt: number
}

/** With more names, the oldest that hides nothing is forgotten. It would matter only if a table got that name later. */
const maxNames = 10_000

const existsQuery = `select exists (select from pg_catalog.pg_class
  where relpersistence = 't' and pg_catalog.lower(relname::text) = pg_catalog.lower($1))::text as answer`

export class TemporaryTables {
  readonly #pool: Pool
  readonly #hasPermanentTable: (name: string) => boolean
  /** Tells the caches that use this pool of a new temporary table. */
  readonly #onCreated: (name: string) => void
  readonly #byName = new Map<string, TablesOfName>()
  /** The names that each known connection seems to have. */
  readonly #byConnection = new WeakMap<object, Set<string>>()

  constructor(pool: Pool, hasPermanentTable: (name: string) => boolean, onCreated: (name: string) => void) {
    this.#pool = pool
    this.#hasPermanentTable = hasPermanentTable
    this.#onCreated = onCreated
  }

  add(name: string, connection: object): void {
    const holders = this.#byName.get(name)?.holders ?? []
    if (connection === this.#pool || !holders.includes(connection)) holders.push(connection)
    if (connection !== this.#pool) this.#byConnection.getOrInsert(connection, new Set()).add(name)
    // A new record makes a running `#confirm` harmless, since that updates the old record.
    this.#byName.delete(name)
    this.#byName.set(name, { holders, isConfirming: false, goneAt: Infinity })
    if (this.#byName.size > maxNames) this.#forgetOne()
    this.#onCreated(name)
  }

  /** Follows one statement, which may drop or rename a temporary table. `control` is set for `ROLLBACK` and its kin. */
  follow(step: Step, connection: object): void {
    if (this.#byName.size === 0) return
    if (step.control !== undefined) {
      // A rollback may have undone the creation of a table. If it has not, `#confirm` still finds that table.
      if (step.control === "rollback") this.releaseAll(connection)
      return
    }
    const first = firstWordOf(step.text)
    if (first === "discard" && /\b(?:all|temp|temporary)\b/i.test(step.text)) this.releaseAll(connection)
    if (first !== "drop" && first !== "alter") return
    // The statement's words, keywords included, as in `drop table a b`. A name in a permanent schema is left out.
    const words = Words.of(step.text).words.flatMap(({ qualifier, text }) =>
      (qualifier ?? "pg_temp").startsWith("pg_temp") && text !== "pg_temp" ? text : []
    )
    if (!/^(?:table|view|sequence)$/.test(words[1] ?? "")) return
    const [from = "", rename, to, name] = words.slice(-4)
    if (first === "drop") for (const dropped of words) this.#release(dropped, connection)
    else if (rename === "rename" && to === "to" && name !== undefined && this.#byName.has(from)) {
      this.#release(from, connection)
      this.add(name, connection)
    }
  }

  /**
   * Notes that a connection seems to have no temporary tables any more. `newHolder` is the pool, if the connection
   * keeps its tables but returns to a pool in which it cannot be told from the others.
   */
  releaseAll(connection: object, newHolder?: object): void {
    for (const name of this.#byConnection.get(connection) ?? []) {
      if (newHolder !== undefined) this.#byName.get(name)?.holders.push(newHolder)
      this.#release(name, connection)
    }
  }

  /** The first of these names that a temporary table may have hidden at or after the pool's version `since`. */
  findHidden(names: ReadonlyArray<string>, since: number): string | undefined {
    if (this.#byName.size === 0) return undefined
    const hidden = names.filter((name) => (this.#byName.get(name)?.goneAt ?? since) > since)
    for (const name of hidden) this.#confirm(name)
    return hidden[0]
  }

  #release(name: string, connection: object): void {
    const holders = this.#byName.get(name)?.holders ?? []
    if (holders.includes(connection)) holders.splice(holders.indexOf(connection), 1)
    this.#byConnection.get(connection)?.delete(name)
  }

  /** Asks in the background whether the tables of a name are gone, if they seem to be. */
  #confirm(name: string): void {
    const found = this.#byName.get(name)
    if (found === undefined || found.holders.length > 0 || found.isConfirming || found.goneAt < Infinity) return
    found.isConfirming = true
    AsyncContext.outside(() => Effect.runFork(this.#pool.run(existsQuery, [name]))).addObserver((exit) => {
      found.isConfirming = false
      if (exit._tag === "Success" && exit.value === "false") found.goneAt = ++this.#pool.version
    })
  }

  #forgetOne(): void {
    const oldest = this.#byName.entries().find(([name]) => !this.#hasPermanentTable(name))
    if (oldest === undefined) return
    const [name, { holders }] = oldest
    this.#byName.delete(name)
    for (const connection of holders) this.#byConnection.get(connection)?.delete(name)
  }
}
