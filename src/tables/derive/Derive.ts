/**
 * Derives which rows a load (the computation of a cached value) depends on, from the query plans of its SQL statements.
 * If that is impossible, it gives a **refusal**: the reason not to cache the value.
 *
 * **For each scan (one read of a table in a plan), it names the whole table, or the rows where some columns have given
 * values. A change whose old and new rows are all outside these cannot change the result.** A function that depends
 * only on its key and its statements' results then sends the same statements, and returns the same value.
 *
 * Take `select name from todos join users on users.id = author where org = $1`, with 7. Its plan **narrows** `todos` to
 * the rows with `org = 7`. A further query, the **key lookup**, finds that their authors are 1 and 2, which narrows
 * `users` to those ids. A caller may **defer** that query: it then gets the lookup, and runs it once `users` changes.
 *
 * Only **listed** tables, those given to `PgCache.layer` or `Outbox.layer`, have triggers that record their changes.
 */

import * as Effect from "effect/Effect"
import * as Eager from "../../core/runtime/Eager.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import * as RealTime from "../connection/RealTime.ts"
import type { Rows } from "../declare/DeclaredTable.ts"
import * as Causes from "../plan/Causes.ts"
import type * as Refusal from "../Refusal.ts"
import * as PresentTime from "../text/PresentTime.ts"
import type { Planned } from "./CatalogKeeper.ts"
import * as CatalogKeeper from "./CatalogKeeper.ts"
import * as EqualityValues from "./EqualityValues.ts"
import * as KeyLookup from "./KeyLookup.ts"
import * as NamedTimes from "./NamedTimes.ts"
import { limits } from "./Planner.ts"
import { Requests } from "./Requests.ts"
import * as Scans from "./Scans.ts"
import type { Statement } from "./Statement.ts"

export type { Settings, Source, Statement } from "./Statement.ts"

export interface Derived {
  /** The rows of the listed tables. After a refusal, they are those that could be found all the same. */
  readonly rows: ReadonlyArray<Rows>
  /**
   * The listed tables that PostgreSQL has optimized out of a plan, as a unique index allows for an unused left join.
   * They matter again if that constraint is dropped. A caller who tags the result with `definitions` needs none of
   * them, since those tags change with the constraint.
   */
  readonly omitted: ReadonlyArray<Rows>
  /** The key lookups that were deferred. The load also depends on the rows that these will find. */
  readonly lookups: ReadonlyArray<KeyLookup.KeyLookup>
  /** The scans of each statement, which tell by which columns it is narrowed. */
  readonly narrowings: ReadonlyArray<ReadonlyArray<Scans.Scan>>
  /** The tables that the load reads and that are not listed, as `schema.table`. */
  readonly unlisted: ReadonlyArray<string>
  /** A cache tag for each schema object that the load relies on, such as a view. DDL on the object outdates it. */
  readonly definitions: ReadonlyArray<string>
  /** The names of those definitions. */
  readonly names: ReadonlyArray<string>
  /** What reads the present time, if anything does, such as `now()`. */
  readonly time: string | undefined
  /** Whether it may read a setting by `current_setting`. */
  readonly readsSettings: boolean
  /** A column of `ignoredColumns`, whose changes are not recorded, that the load reads, as `table.column`. */
  readonly ignored: string | undefined
  /** Why the result must not be stored. A missing migration (`unmigrated`) is given only for lack of other reasons. */
  readonly refusal: Refusal.Refusal | undefined
}

export interface Options extends CatalogKeeper.Options {
  /** The quoted name under which the migration has installed `PlanFunction.ts`. */
  readonly planFunction: string
  /** The milliseconds that a key lookup may wait for a connection. Then any row of the joined tables counts. */
  readonly queueTime?: number | undefined
  /** Whether key lookups are never deferred. A scan then gets one only if nothing else narrows it. */
  readonly looksUpEachLoad?: boolean | undefined
}

/**
 * Derives the rows of a load's statements. The caller needs no rows of the tables in `covered`, so these are not
 * narrowed if that would take a key lookup.
 */
export type Finish = (statements: ReadonlyArray<Statement>, covered?: ReadonlySet<string>) => Effect.Effect<Derived>

export interface Deriver extends CatalogKeeper.Controls {
  /**
   * Call it when a load begins, and call its result with the load's statements afterwards. That second call starts at
   * once, and waits a second at most. If it `defers` the key lookups and knows all plans, it gives an `Exit`.
   */
  readonly begin: (defers?: boolean) => Finish
}

/** The load that has sent some statements. Its times are milliseconds since 1970. */
interface Load {
  /** The copy of PostgreSQL's catalog that was current when the load began. */
  readonly catalog: Catalog | undefined
  readonly beganAt: number
  readonly endedAt: number
  readonly covered: ReadonlySet<string> | undefined
}

type Draft = { -readonly [Name in keyof Derived]: Mutable<Derived[Name]> }
type Mutable<A> = A extends ReadonlyArray<infer Item> ? Array<Item> : A

/** Of several refusals, the first one counts. `unmigrated` and `changed` give way to any other. */
const rankOf = (refusal: Refusal.Refusal | undefined): number =>
  refusal === undefined ? 0 : refusal.reason === "unmigrated" ? 1 : refusal.reason === "changed" ? 2 : 3

const addRefusal = (derived: Draft, refusal: Refusal.Refusal | undefined): void => {
  if (rankOf(refusal) > rankOf(derived.refusal)) derived.refusal = refusal
}

const addTime = (derived: Draft, { plan, shape, statement }: Planned, load: Load): void => {
  derived.time ??= plan.time
  if (NamedTimes.mayHaveTimeParameter(statement.parameters, shape, plan.namedTimes))
    derived.time ??= "a parameter such as 'now'"
  if (PresentTime.isPresent(statement.parameters, load.beganAt, load.endedAt))
    derived.time ??= "a parameter that is the present time"
}

const addDefinitions = (derived: Draft, { catalog, plan }: Planned, load: Load): void => {
  for (const name of plan.definitions) {
    const tag = catalog?.tagOf(name)
    if (tag !== undefined && !derived.definitions.includes(tag)) {
      derived.definitions.push(tag)
      derived.names.push(name)
    }
    // If the definition has changed since the load began, the statement may have run with the old one.
    const hasChanged = catalog !== load.catalog && tag !== load.catalog?.tagOf(name)
    if (hasChanged) addRefusal(derived, CatalogKeeper.catalogChanged.refusal)
  }
}

/** Fills the plan's equalities, such as `org = $1`, with the values of this run. */
const addRows = (derived: Draft, { plan, shape, statement }: Planned, load: Load, requests: Requests): void => {
  // A plan has two sets of scans. The first takes join keys from the statement's own result, which saves a key lookup,
  // but is of no use if the result's values are unknown.
  const [withResult, withoutResult] = plan.narrowings
  const valuesWithResult = EqualityValues.of(withResult, statement, shape, plan.columns)
  const scans = valuesWithResult === undefined ? withoutResult : withResult
  const values = valuesWithResult ?? EqualityValues.of(scans, statement, shape, plan.columns) ?? new Map()
  derived.narrowings.push(scans)

  const wantsLookup = scans.some(({ needsLookup, whole }) => needsLookup && !load.covered?.has(whole.table))
  const hasLookup = wantsLookup && plan.refusal === undefined && !KeyLookup.isRefused(scans)
  const valuesOf = Scans.withoutLookup(values)
  for (const scan of scans) {
    // The lookup will give this scan's rows. If there is none, only the scan's other equalities narrow it.
    if (scan.needsLookup && hasLookup) continue
    for (const rows of Scans.rowsOf(scan, valuesOf, Causes.ofRefusal)) derived.rows.push(rows)
  }
  // These are the whole tables that it may read without a scan in the plan, as inside a function.
  for (const rows of plan.hidden) derived.rows.push(rows)
  if (hasLookup) derived.lookups.push(KeyLookup.of(requests, scans, values, statement, plan.columns))
}

/** Combines what a load's statements depend on. The key lookups are returned, and not run. */
const derive = (all: ReadonlyArray<Planned>, load: Load, requests: Requests): Derived => {
  const derived: Draft = {
    rows: [],
    omitted: [],
    lookups: [],
    narrowings: [],
    unlisted: [],
    definitions: [],
    names: [],
    time: undefined,
    readsSettings: false,
    ignored: undefined,
    refusal: undefined
  }
  for (const planned of all) {
    const { plan } = planned
    addRefusal(derived, plan.refusal)
    addTime(derived, planned, load)
    derived.readsSettings ||= plan.readsSettings
    derived.ignored ??= plan.ignored
    for (const rows of plan.omitted) derived.omitted.push(rows)
    for (const name of plan.unlisted) if (!derived.unlisted.includes(name)) derived.unlisted.push(name)
    addDefinitions(derived, planned, load)
    addRows(derived, planned, load, requests)
  }
  return derived
}

export const make = (options: Options): Deriver => {
  const { looksUpEachLoad = false, planFunction, queueTime = Infinity } = options
  const requests = new Requests(planFunction, looksUpEachLoad)
  const keeper = CatalogKeeper.make(options, requests)

  /** Plans, in order, the statements that `all` has no plan for yet. It gives an `Exit` if those plans are cached. */
  const plansOf = (
    statements: ReadonlyArray<Statement>,
    deadline: number,
    all: Array<Planned>
  ): Effect.Effect<ReadonlyArray<Planned>> => {
    for (let statement = statements[all.length]; statement !== undefined; statement = statements[all.length]) {
      const next = keeper.planOf(statement, deadline)
      if (!Eager.isSuccess(next)) return Effect.flatMap(next, (one) => plansOf(statements, deadline, [...all, one]))
      all.push(next.value)
    }
    return Effect.succeed(all)
  }

  const withLookups = (derived: Derived, deadline: number): Effect.Effect<Derived> =>
    Effect.map(
      Effect.forEach(derived.lookups, (lookup) => lookup.run(deadline, RealTime.now() + queueTime)),
      (found) => ({ ...derived, rows: [...derived.rows, ...found.flat()], lookups: [] })
    )

  return {
    begin: (defers = false) => {
      const catalog = keeper.catalog()
      const beganAt = Date.now()
      return (statements, covered) => {
        const deadline = RealTime.now() + limits.wait
        const load = { catalog, beganAt, endedAt: Date.now(), covered }
        return Effect.flatMapEager(plansOf(statements, deadline, []), (all) => {
          const derived = derive(all, load, requests)
          return defers || derived.lookups.length === 0 ? Effect.succeed(derived) : withLookups(derived, deadline)
        })
      }
    },
    ...keeper.controls
  }
}
