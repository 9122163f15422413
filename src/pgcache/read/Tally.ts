/**
 * What `PgCache.layer` has counted for each query, so that a user can see why it misses. A hit runs none of this. A
 * **refusal** is a reason for which a result is not cached.
 */
import type * as Effect from "effect/Effect"
import type { NotStoredReason } from "../../cache/stats/Reasons.ts"
import * as StoreStats from "../../cache/stats/StoreStats.ts"
import { tableOf } from "../../cache/tags/TableTagPrefix.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import { shown } from "../../core/model/shown.ts"
import type * as Refusal from "../../tables/Refusal.ts"
import { isOfAllRows } from "../memory/TagConditions.ts"
import * as DuplicateNames from "./DuplicateNames.ts"
import { Narrowed } from "./Narrowed.ts"

/**
 * The numbers of one query.
 *
 * @stability unstable
 * @category models
 * @since 0.13.0
 */
export interface QueryStats {
  /** Its name. Beyond 500 names, the rest count as `"other"`. */
  readonly query: string
  readonly hits: number
  readonly loads: number
  /** The loads whose results were not stored, by their reasons. */
  readonly notStored: { readonly [Name in NotStoredReason | Refusal.Reason]?: number }
  /** The tables on which a result has depended as a whole, so that any write to them has ended it. */
  readonly wholeTables: ReadonlyArray<string>
  /**
   * For each table, the columns by which its rows are selected, as `"by org and login"`, or why it counts as a whole,
   * as `"all rows, because a function reads it"`. The texts are for people, and may change.
   *
   * @since 0.14.0
   */
  readonly dependsOn: Readonly<Record<string, string>>
  /** The table whose writes have caused the most loads, if any has. */
  readonly endedBy: string | undefined
}

/** A tag spells a table as `schema:table`, with both parts escaped. */
const nameOf = (table: string) => table.split(":").map(decodeURIComponent).join(".")

/**
 * A first load may wait for a library to start, so these refusals get a warning only from the second time on: the load
 * has waited for something that the cache cannot follow, a statement has got no plan, or a value changed under it.
 */
const maybeTransient: ReadonlyArray<Refusal.Reason> = ["unseen", "unplanned", "mutated"]

/**
 * These refusals get no warning. It is normal that a load reads no table, that a definition has just changed, or that
 * loads lead to no hits. An `inner` query that is not cached has its own warning.
 */
const silent: ReadonlyArray<Refusal.Reason> = ["no_statement", "inner", "changed", "unprofitable"]

export class Tally {
  readonly #recorder: StoreStats.Recorder
  readonly #notStored: { [Name in NotStoredReason | Refusal.Reason]?: number } = {}
  readonly #wholeTables = new Set<string>()
  readonly #invalidations = new Map<string, number>()
  readonly #warned = new Set<Refusal.Reason>()
  /** @internal Collects the texts of `dependsOn`. */
  readonly narrowed = new Narrowed()
  /** Whether a load of the query has been seen to send a statement, which shows that its driver is observed. */
  hasShownStatement = false

  constructor(recorder: StoreStats.Recorder) {
    this.#recorder = recorder
  }

  get hits(): number {
    return this.#recorder.numbers.hits
  }

  get stats(): QueryStats {
    const { numbers, store } = this.#recorder
    const [most] = [...this.#invalidations].sort(([, one], [, other]) => other - one)
    return {
      query: store,
      hits: numbers.hits,
      loads: numbers.loads,
      notStored: { ...this.#notStored },
      wholeTables: Array.from(this.#wholeTables, nameOf).sort(),
      dependsOn: Object.fromEntries(
        Array.from(this.narrowed.describe(this.#wholeTables), ([table, text]) => [nameOf(table), text]).sort()
      ),
      endedBy: most && nameOf(most[0])
    }
  }

  onNotStored(reason: NotStoredReason | Refusal.Reason): void {
    this.#notStored[reason] = (this.#notStored[reason] ?? 0) + 1
  }

  onLoaded(tags: ReadonlyArray<string>): void {
    for (const tag of tags) {
      const table = isOfAllRows(tag) ? tableOf(tag) : undefined
      if (table !== undefined) this.#wholeTables.add(table)
    }
  }

  /**
   * Corrects the tables that count as a whole. An entry of a join starts with broad tags, `joined`, such as one for all
   * authors. A later query finds out which rows were really joined, and `all` are the entry's tags after that.
   */
  onLookedUp(joined: ReadonlyArray<string>, all: ReadonlyArray<string>): void {
    for (const tag of joined) this.#wholeTables.delete(tableOf(tag) ?? "")
    this.onLoaded(all)
  }

  /** Counts a load whose previous entry was invalidated by this tag. */
  onEnded(tag: string | undefined): void {
    const table = tableOf(tag)
    if (table !== undefined) this.#invalidations.set(table, (this.#invalidations.get(table) ?? 0) + 1)
  }

  /**
   * The warning for a refusal that `onNotStored` has counted. A query gets one for each reason, and none if the cause
   * is only suspected (`isGuess`).
   */
  warning(
    context: ClientContext,
    query: string,
    { isGuess = false, message, reason }: Refusal.Refusal
  ): Effect.Effect<void> | undefined {
    if (isGuess || silent.includes(reason) || this.#warned.has(reason)) return undefined
    if (maybeTransient.includes(reason) && (this.#notStored[reason] ?? 0) < 2) return undefined
    this.#warned.add(reason)
    const location = DuplicateNames.locationOf(query)
    const text = `GhostDB PgCache: a result of the query ${shown(query)} is not cached, because ${message}`
    return warnOnce(context, location === undefined ? text : `${text}. The query is defined at ${location}`)
  }
}

const tallies = new WeakMap<StoreStats.Recorder, Tally>()

export const of = (recorder: StoreStats.Recorder): Tally =>
  tallies.getOrInsertComputed(recorder, () => new Tally(recorder))

/** The numbers of all queries. `isChosen` says that the name is a user's, and not derived from a key prefix. */
export const all = (context: ClientContext): ReadonlyArray<QueryStats> =>
  StoreStats.all(context).map(({ store }) => of(StoreStats.of(context, { text: store, isChosen: true })).stats)
