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

/** What it needs of its pool, which also stands for each connection that cannot be told from the others. */
interface Owner {
  version: number
  readonly run: (text: string, parameters: ReadonlyArray<string>) => Effect.Effect<string, unknown>
}

/** The tables of one name. */
interface TablesOfName {
  /** The connections that seem to have one. The owner is in it once for each table. */
  readonly holders: Array<object>
  isAsking: boolean
  /** The owner's version from which on none has existed. */
  goneAt: number
}

/** With more names, the oldest that hides nothing is forgotten. It would matter only if a table got that name later. */
const mostNames = 10_000

const exists = `select exists (select from pg_catalog.pg_class
  where relpersistence = 't' and pg_catalog.lower(relname::text) = pg_catalog.lower($1))::text as answer`

export class TemporaryTables {
  readonly #owner: Owner
  readonly #isTaken: (name: string) => boolean
  readonly #onMade: (name: string) => void
  readonly #byName = new Map<string, TablesOfName>()
  /** The names that each known connection seems to have. */
  readonly #byConnection = new WeakMap<object, Set<string>>()

  /** `isTaken` says whether a lasting relation has a name. */
  constructor(owner: Owner, isTaken: (name: string) => boolean, onMade: (name: string) => void) {
    this.#owner = owner
    this.#isTaken = isTaken
    this.#onMade = onMade
  }

  add(name: string, connection: object): void {
    const holders = this.#byName.get(name)?.holders ?? []
    if (connection === this.#owner || !holders.includes(connection)) holders.push(connection)
    if (connection !== this.#owner) this.#byConnection.getOrInsert(connection, new Set()).add(name)
    // With a new record, an answer that is under way counts for nothing.
    this.#byName.delete(name)
    this.#byName.set(name, { holders, isAsking: false, goneAt: Infinity })
    if (this.#byName.size > mostNames) this.#forgetOne()
    this.#onMade(name)
  }

  /** Follows a step that may drop or rename one. */
  follow(step: Step, connection: object): void {
    if (this.#byName.size === 0) return
    if (step.control !== undefined) {
      if (step.control === "rollback") this.releaseAll(connection)
      return
    }
    const first = firstWordOf(step.text)
    if (first === "discard" && /\b(?:all|temp|temporary)\b/i.test(step.text)) this.releaseAll(connection)
    if (first !== "drop" && first !== "alter") return
    const names = Words.of(step.text).words.flatMap(({ qualifier, text }) =>
      (qualifier ?? "pg_temp").startsWith("pg_temp") && text !== "pg_temp" ? text : []
    )
    if (!/^(?:table|view|sequence)$/.test(names[1] ?? "")) return
    const [from = "", rename, to, name] = names.slice(-4)
    if (first === "drop") for (const dropped of names) this.#release(dropped, connection)
    else if (rename === "rename" && to === "to" && name !== undefined && this.#byName.has(from)) {
      this.#release(from, connection)
      this.add(name, connection)
    }
  }

  /** Says that a connection may have lost all that it had. With an `heir`, that holds them from now on. */
  releaseAll(connection: object, heir?: object): void {
    for (const name of this.#byConnection.get(connection) ?? []) {
      if (heir !== undefined) this.#byName.get(name)?.holders.push(heir)
      this.#release(name, connection)
    }
  }

  /** One of these names that may have been hidden at or after the version `since`. */
  among(names: ReadonlyArray<string>, since: number): string | undefined {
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
    if (found === undefined || found.holders.length > 0 || found.isAsking || found.goneAt < Infinity) return
    found.isAsking = true
    AsyncContext.outside(() => Effect.runFork(this.#owner.run(exists, [name]))).addObserver((exit) => {
      found.isAsking = false
      if (exit._tag === "Success" && exit.value === "false") found.goneAt = ++this.#owner.version
    })
  }

  #forgetOne(): void {
    const oldest = this.#byName.entries().find(([name]) => !this.#isTaken(name))
    if (oldest === undefined) return
    const [name, { holders }] = oldest
    this.#byName.delete(name)
    for (const connection of holders) this.#byConnection.get(connection)?.delete(name)
  }
}
