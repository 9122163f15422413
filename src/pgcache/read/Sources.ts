/**
 * Watches the application's clients and pools (**sources**) whose statements have given the results that
 * `PgCache.layer` has stored. A result holds only while its pool would give the same answer. So all entries are dropped
 * when a connection changes its state, as by `SET search_path`, or a pool no longer leads to the layer's server, as
 * after a switchover. A new temporary table ends only the entries that have read a table of its name.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import { type Source, type Watcher, watchers } from "../../tables/observe/Source.ts"
import type { Log } from "../log/Log.ts"
import type { Memory } from "../memory/Memory.ts"

/** How often the sources are checked while the layer is read, in milliseconds. Tests change this. */
export const limits = { interval: 1000 }

interface SourceUse {
  readonly source: WeakRef<Source>
  /** Whether the statement of any of its stored results has read a setting. */
  readsSettings: boolean
  isChecking: boolean
}

export class Sources implements Watcher {
  drops = 0
  readonly #log: Log
  readonly #memory: Memory
  /** Sources are held weakly, since a program may make a pool for each tenant, and give it up. */
  #bySource = new WeakMap<Source, SourceUse>()
  readonly #uses = new Set<SourceUse>()
  /** How often the layer had queried for changes at the last check. Reads cause such queries, so a rise shows use. */
  #confirmations = 0

  constructor(log: Log, memory: Memory) {
    this.#log = log
    this.#memory = memory
  }

  /** What the routines that a statement calls may change in its session. */
  readonly changesBy: Watcher["changesBy"] = (text) => this.#log.deriver.changesBy(text)

  readonly onChange = (source: Source, isCustom: boolean): void => {
    const use = this.#bySource.get(source)
    // A custom setting, such as `app.user`, matters only if a stored result's statement has read a setting.
    if (use !== undefined && (use.readsSettings || !isCustom)) this.#dropAll()
  }

  /** Whether the database has a permanent relation of this name, which a temporary table would hide. */
  readonly hasName = (name: string): boolean => this.#log.deriver.tagOf(name) !== undefined

  readonly onTemporary = (source: Source, name: string): void => {
    const [tag, { position }] = [this.#log.deriver.tagOf(name), this.#log.follower]
    if (tag === undefined || position === undefined || !this.#bySource.has(source)) return
    this.#countDrop()
    // As in `#dropAll`, but for one table. The empty list says that no writing transaction is known.
    this.#memory.expire(tag, [], { ...position, sequenceNumber: ReadGroups.tick() })
  }

  /** Says that a result of this source is about to be stored. */
  use(source: Source, readsSettings: boolean): void {
    const use = this.#bySource.getOrInsertComputed(source, () => ({
      source: new WeakRef(source),
      readsSettings,
      isChecking: false
    }))
    use.readsSettings ||= readsSettings
    this.#uses.add(use)
  }

  /**
   * Checks that each source still leads to the layer's server, unless the layer was not read since the last check. No
   * read waits for the answers.
   */
  check(): void {
    const { confirmations, deriver } = this.#log
    if (confirmations.count === this.#confirmations) return
    this.#confirmations = confirmations.count
    for (const use of this.#uses) {
      const source = use.source.deref()
      if (source === undefined) this.#uses.delete(use)
      if (source === undefined || use.isChecking) continue
      use.isChecking = true
      Effect.runFork(deriver.isOnServer(source)).addObserver((exit) => {
        use.isChecking = false
        if (exit._tag === "Success" && exit.value === false && this.#uses.has(use)) this.#dropAll()
      })
    }
  }

  #countDrop(): void {
    this.drops++
    this.#log.meter.dropped("connection")
  }

  #dropAll(): void {
    const { position } = this.#log.follower
    this.#countDrop()
    this.#bySource = new WeakMap()
    this.#uses.clear()
    // `tick` gives a number above that of every running query, so their results count as older and are not stored.
    if (position !== undefined) this.#memory.dropAll({ ...position, sequenceNumber: ReadGroups.tick() })
  }
}

export const make = (log: Log, memory: Memory): Effect.Effect<Sources, never, Scope.Scope> => {
  const sources = new Sources(log, memory)
  const start = Effect.sync(() => {
    const timer = AsyncContext.outside(() => setInterval(() => sources.check(), limits.interval))
    // Some runtimes give a number.
    timer.unref?.()
    watchers.add(sources)
    return timer
  })
  const stop = (timer: ReturnType<typeof setInterval>) =>
    Effect.sync(() => {
      clearInterval(timer)
      watchers.delete(sources)
    })
  return Effect.as(Effect.acquireRelease(start, stop), sources)
}
