/**
 * A **source** is a client or a pool through which the application sends statements. It tracks the session state of
 * each connection: settings, the role, temporary tables, and a transaction that was left open.
 *
 * After `set role admin` on one connection, a query's result depends on which connection it gets. A hit takes none, so
 * no result of that pool is cached until the change is reset or the connection closes.
 */

import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { perProcess } from "../../core/model/perProcess.ts"
import type { Pool } from "../connection/Pool.ts"
import * as RealTime from "../connection/RealTime.ts"
import * as Refusal from "../Refusal.ts"
import * as Parsed from "../text/Parsed.ts"
import * as SessionChanges from "../text/SessionChanges.ts"
import * as Setters from "../text/Setters.ts"
import type { Step } from "../text/Steps.ts"
import { TemporaryTables } from "./TemporaryTables.ts"

/** A running `PgCache.layer`, which keeps results. */
export interface Watcher {
  /** What the routines that a statement calls may change in its session. */
  readonly changesBy: (text: string) => ReadonlyArray<SessionChanges.Change>
  /** Says that a connection has changed its state. `isCustom` holds for a setting such as `app.user`. */
  readonly onChange: (source: Source, isCustom: boolean) => void
  /** Whether its database has a permanent relation of this name. */
  readonly hasName: (name: string) => boolean
  /** Says that a connection has got a temporary table, which hides the other relations of its name. */
  readonly onTemporary: (source: Source, name: string) => void
}

export const watchers = perProcess("Observe/watchers", () => new Set<Watcher>())

const changesByRoutinesIn = (text: string) => {
  const all: Array<SessionChanges.Change> = []
  if (watchers.size === 0) return all
  // The watchers remember their answers, and a query's shape is the same for each length of a list and any comment.
  const parsed = Parsed.of(text)
  const asked = parsed.firstWord === "select" ? parsed.shape.text : text
  for (const watcher of watchers) for (const change of watcher.changesBy(asked)) all.push(change)
  return all
}

/** The name of the change by which a transaction is left open in the pool. */
export const openTransaction = "an open transaction"

const unaffectedByResetAll = ["role", "session_authorization", SessionChanges.unknownName, openTransaction]

/** A connection with more changed settings than this counts as changed for ever. */
const maxNames = 1000

export class Source {
  /** The oid of the type with which the driver sends a parameter, or 0. */
  readonly typeOf: (value: unknown) => number
  /** True for a pool of a driver such as `pg`, which the program has wrapped, perhaps only in its tests. */
  readonly isDriver: boolean
  /** Grows when a change is undone. A statement that was sent at an earlier version may have run under that change. */
  version = 0
  /** How many calls of `run` are waiting for a connection. */
  queued = 0
  /**
   * The prefixes of the settings that belong to PostgreSQL's extensions, as far as query plans have shown them. Any
   * other setting with a dot, such as `app.user`, is **custom**, and matters only to a query that reads settings.
   */
  readonly extensions = new Set<string>()
  readonly #pool: Pool
  /**
   * The names of the changed settings of each connection. If it is unknown which connection has a change, its key is
   * `this`, and no `RESET` undoes it, since that may run on another connection.
   */
  readonly #changes = new Map<object, Set<string>>()
  /** The settings that the pool has made on a new connection, before the application first got that connection. */
  readonly #initial = new WeakMap<object, Set<string>>()
  /** The last change that was undone: of a custom setting under `true`, and of any other under `false`. */
  readonly #undone = new Map<boolean, { readonly name: string; readonly version: number }>()
  readonly #temporary = new TemporaryTables(
    this,
    (name) => watchers.values().some((watcher) => watcher.hasName(name)),
    (name) => watchers.forEach((watcher) => watcher.onTemporary(this, name))
  )

  constructor(pool: Pool, typeOf: (value: unknown) => number, isDriver: boolean) {
    this.#pool = pool
    this.typeOf = typeOf
    this.isDriver = isDriver
  }

  /** Runs one of the cache's own queries, untracked and outside any transaction, and gives its column `answer`. */
  readonly run = (
    text: string,
    parameters: ReadonlyArray<string>,
    deadline = Infinity
  ): Effect.Effect<string, unknown> =>
    Effect.acquireUseRelease(
      Effect.sync(() => this.queued++),
      () => this.#pool,
      () => Effect.sync(() => this.queued--)
    ).pipe(
      Effect.filterOrFail(
        () => RealTime.now() < deadline,
        () => "its pool has not answered in time"
      ),
      Effect.flatMap(({ run }) => run<{ readonly answer: string }>(text, parameters)),
      Effect.map(([row]) => String(row?.answer)),
      Effect.scoped,
      // A pool of Effect interrupts those who ask it after its end.
      Effect.catchCauseIf(Cause.hasInterrupts, () => Effect.fail("its pool has been closed"))
    )

  /**
   * Why the result of a statement must not be cached, if a session change may concern it. It was sent at the version
   * `since`, and uses the relations `names`. Custom settings count only if it `readsSettings`.
   */
  refusalOf(names: ReadonlyArray<string>, since: number, readsSettings: boolean): Refusal.Refusal | undefined {
    const change = this.#changeFor(since, readsSettings)
    // The reason chooses the advice: `session/begin` is for a `BEGIN` that was sent to the pool as a plain statement,
    // and `session/transaction` for a driver's connection that was released inside a transaction.
    if (change === openTransaction)
      return Refusal.make(
        this.#changes.get(this)?.has(change) === true || !this.isDriver ? "session/begin" : "session/transaction"
      )
    if (change !== undefined) return Refusal.make("session", change)
    const hidden = this.#temporary.findHidden(names, since)
    return hidden === undefined ? undefined : Refusal.make("session/temporary", hidden)
  }

  #changeFor(since: number, readsSettings: boolean): string | undefined {
    const matters = (name: string) => readsSettings || !this.#isCustom(name)
    for (const names of this.#changes.values()) for (const name of names) if (matters(name)) return name
    for (const { name, version } of this.#undone.values()) if (version > since && matters(name)) return name
    return undefined
  }

  /**
   * Records what a connection's statements change in its session. With `isSetUp`, the pool sends them on each new
   * connection, so they make no connection differ from the others.
   */
  follow(steps: ReadonlyArray<Step>, parameters: ReadonlyArray<unknown>, connection: object, isSetUp = false): void {
    for (const step of steps) {
      this.#temporary.follow(step, connection)
      if (step.control !== undefined) continue
      const parsed = Parsed.of(step.text)
      const { changes } = parsed.effectsWith(parameters)
      // `changes` are the statement's own. `Setters` adds those in its `DO` block, or in the routines that it calls.
      for (const change of [...changes, ...Setters.ofStatement(step.text, changesByRoutinesIn, parsed.firstWord)]) {
        if (isSetUp && change._tag === "Set") this.#initial.getOrInsert(connection, new Set()).add(change.name)
        if (isSetUp) continue
        if (change._tag === "Temporary") this.#temporary.add(change.name, connection)
        else if (change._tag === "Reset") this.#reset(connection, change.name, changes.includes(change))
        else if (change._tag === "Set" && !change.isLocal) this.change(connection, change.name)
      }
    }
  }

  change(connection: object, name: string): void {
    const names = this.#changes.getOrInsert(connection, new Set())
    names.add(names.size < maxNames ? name : SessionChanges.unknownName)
    for (const { onChange } of watchers) onChange(this, this.#isCustom(name))
  }

  undo(connection: object, name: string): void {
    const names = this.#changes.get(connection)
    if (names?.delete(name) !== true) return
    this.#undone.set(this.#isCustom(name), { name, version: ++this.version })
    if (names.size === 0) this.#changes.delete(connection)
  }

  /** Moves a connection's changes to the key `this`, since in its pool it cannot be told from the others. */
  onReleased(connection: object): void {
    for (const name of this.#changes.get(connection) ?? []) this.change(this, name)
    this.#temporary.releaseAll(connection, this)
    this.onClosed(connection)
  }

  onClosed(connection: object): void {
    for (const name of this.#changes.get(connection) ?? []) this.undo(connection, name)
    this.#temporary.releaseAll(connection)
  }

  #isCustom(name: string): boolean {
    return SessionChanges.isCustom(name, this.extensions)
  }

  /**
   * Applies `RESET name`, or `RESET ALL` without a name. `isSure` is false for a reset in a routine or a `DO` block,
   * which may not have run, and so undoes nothing.
   */
  #reset(connection: object, name: string | undefined, isSure: boolean): void {
    if (connection === this) return
    const initial = this.#initial.get(connection)
    const isReset = (other: string) => (name === undefined ? !unaffectedByResetAll.includes(other) : other === name)
    for (const other of this.#changes.get(connection) ?? []) if (isSure && isReset(other)) this.undo(connection, other)
    // Resetting what the pool has set up makes this connection differ from the others.
    for (const other of initial ?? []) if (name === undefined || other === name) this.change(connection, other)
  }
}
