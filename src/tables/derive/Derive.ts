/**
 * Derives which rows a **load**, the computation of a cached value, depends on, from the plans of its SQL statements.
 * If that is impossible, it gives a **refusal**: the reason not to cache the value.
 *
 * **For each scan of a statement, it names a whole table, or the rows where some columns have given values. A change
 * whose old and new rows are all outside these cannot change the result.** A function that depends only on its key and
 * its statements' results then sends the same statements, and returns the same value.
 *
 * Take `select name from todos join users on users.id = author where org = $1`, with 7. Its plan **narrows** `todos` to
 * the rows with `org = 7`. A further query, the **key lookup**, finds that their authors are 1 and 2, which narrows
 * `users` to those ids. Only **listed** tables have triggers: those given to the **layer**, the `PgCache` or `Outbox`
 * that uses this file. `../README.md` has the rules.
 */

import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogVersion from "../catalog/CatalogVersion.ts"
import * as Reach from "../catalog/Reach.ts"
import * as Relations from "../catalog/Relations.ts"
import * as Written from "../catalog/Written.ts"
import { driverErrorOf, hasCode, isRefusal } from "../connection/Pool.ts"
import * as RealTime from "../connection/RealTime.ts"
import type * as Session from "../connection/Session.ts"
import type { Rows, Table } from "../declare/DeclaredTable.ts"
import * as TableTags from "../declare/TableTags.ts"
import * as ChangedTables from "../observe/ChangedTables.ts"
import * as Causes from "../plan/Causes.ts"
import * as Refusal from "../Refusal.ts"
import * as Parsed from "../text/Parsed.ts"
import * as PresentTime from "../text/PresentTime.ts"
import type { Change } from "../text/SessionChanges.ts"
import type { Shape } from "../text/Shape.ts"
import * as Targets from "../text/Targets.ts"
import * as EqualityValues from "./EqualityValues.ts"
import * as KeyLookup from "./KeyLookup.ts"
import { Listed } from "./Listed.ts"
import * as NamedTimes from "./NamedTimes.ts"
import * as Plan from "./Plan.ts"
import * as PlanFunction from "./PlanFunction.ts"
import { limits, outdated, Planner } from "./Planner.ts"
import { Requests } from "./Requests.ts"
import * as Scans from "./Scans.ts"
import type { Source, Statement } from "./Statement.ts"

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

export interface Options {
  readonly tables: ReadonlyArray<Table>
  /** The columns that a table's triggers record, by its quoted name, as `Rows.tagsFor` takes them. */
  readonly columnsOf: (table: string) => ReadonlySet<string> | undefined
  /**
   * Runs a query on the layer's own pool, and gives the column `answer` of its only row. A query with parameters needs
   * `jit` off, as in a `Session`'s transaction, since compiling the catalog's query takes seconds.
   */
  readonly ask: (text: string, ...parameters: ReadonlyArray<string>) => Session.Query<string>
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

export interface Deriver {
  /**
   * Call it when a load begins, and call its result with the load's statements afterwards. That second call starts at
   * once, and waits a second at most. If it `defers` the key lookups and knows all plans, it gives an `Exit`.
   */
  readonly begin: (defers?: boolean) => Finish
  /** What the routines that a statement calls may change in its session beyond the transaction. */
  readonly changesBy: (text: string) => ReadonlyArray<Change>
  /** Tells the transactions of wrapped drivers which tables their statements may write, until the scope closes. */
  readonly followWrites: Effect.Effect<void, never, Scope.Scope>
  /**
   * Whether a source, an application's pool or client, is connected to the layer's database; undefined if it does not
   * answer. If it is connected elsewhere, its cached plans are discarded.
   */
  readonly isOnServer: (source: Source) => Effect.Effect<boolean | undefined>
  /** Reads the catalog if its version has changed. A load that begins before the first call is refused. */
  readonly refresh: Session.Query<void>
  /** The version of the catalog that it has read, if it has. */
  readonly version: () => string | undefined
  /** Replaces a `refresh`, if the caller knows that the catalog was still current at this monotonic time. */
  readonly renew: (time: number) => void
  /** Call it when `columnsOf` has changed. Only the statements that read a changed table are planned again. */
  readonly checkPlans: () => void
  /** Plans each statement again, since something may have changed that the catalog does not show. */
  readonly forgetPlans: () => void
  /** The tags of `definitions` that have become outdated since the last call. */
  readonly takeOutdated: () => ReadonlyArray<string>
  /** The tag of `definitions` for a name, if a relation, a function or a domain has that. */
  readonly tagOf: (name: string) => string | undefined
  /** Whether a tag of `definitions`, which may come from another process, is up to date. */
  readonly isCurrent: (tag: string) => boolean
}

const catalogChanged = Plan.refused(Refusal.make("changed"))

/** `followWrites` checks the catalog again after so many milliseconds, and distrusts it after twice as many. */
const checkInterval = 1000
const lockNotAvailable = /^55P03$/

const lruByText = <A>() => new Lru<string, A>(Infinity, Parsed.room, (text) => text.length + 200)

const memoized = <A>(cache: Lru<string, A>, text: string, make: (text: string) => A): A => {
  const known = cache.use(text)
  if (known !== undefined) return known
  const made = make(text)
  cache.set(text, made)
  return made
}

interface Planned {
  readonly statement: Statement
  readonly shape: Shape
  readonly plan: Plan.Plan
  /** The catalog for which the plan holds. It is undefined if the statement was refused for lack of a current one. */
  readonly catalog: Catalog | undefined
}

/** The load that has sent some statements. Its times are milliseconds since 1970. */
interface Load {
  /** The catalog when the load began. */
  readonly catalog: Catalog | undefined
  readonly beganAt: number
  readonly endedAt: number
  readonly covered: ReadonlySet<string> | undefined
}

/** Of several refusals, the first one counts. `unmigrated` and `changed` give way to any other. */
const rankOf = (refusal: Refusal.Refusal | undefined): number =>
  refusal === undefined ? 0 : refusal.reason === "unmigrated" ? 1 : refusal.reason === "changed" ? 2 : 3

/** Fills the plans of a load's statements with their values. The key lookups are returned, and not run. */
const derive = (all: ReadonlyArray<Planned>, load: Load, requests: Requests): Derived => {
  const rows: Array<Rows> = []
  const omitted: Array<Rows> = []
  const lookups: Array<KeyLookup.KeyLookup> = []
  const narrowings: Array<ReadonlyArray<Scans.Scan>> = []
  const unlisted: Array<string> = []
  const definitions: Array<string> = []
  const names: Array<string> = []
  let time: string | undefined
  let ignored: string | undefined
  let refusal: Refusal.Refusal | undefined
  let readsSettings = false
  for (const { catalog, plan, shape, statement } of all) {
    if (rankOf(plan.refusal) > rankOf(refusal)) refusal = plan.refusal
    time ??= plan.time
    if (NamedTimes.mayHaveTimeParameter(statement.parameters, shape, plan.namedTimes))
      time ??= "a parameter such as 'now'"
    if (PresentTime.isPresent(statement.parameters, load.beganAt, load.endedAt))
      time ??= "a parameter that is the present time"
    readsSettings ||= plan.readsSettings
    ignored ??= plan.ignored
    for (const some of plan.omitted) omitted.push(some)
    for (const name of plan.unlisted) if (!unlisted.includes(name)) unlisted.push(name)
    for (const word of plan.definitions) {
      const tag = catalog?.tagOf(word)
      if (tag !== undefined && !definitions.includes(tag)) {
        definitions.push(tag)
        names.push(word)
      }
      // The statement may have run with the definition from before.
      const hasChanged = catalog !== load.catalog && tag !== load.catalog?.tagOf(word)
      if (hasChanged && rankOf(catalogChanged.refusal) > rankOf(refusal)) refusal = catalogChanged.refusal
    }

    // Prefer the scans whose join keys come from the statement's own result, which saves a key lookup.
    const [withResult, withoutResult] = plan.narrowings
    const valuesWithResult = EqualityValues.of(withResult, statement, shape, plan.columns)
    const scans = valuesWithResult === undefined ? withoutResult : withResult
    const known = valuesWithResult ?? EqualityValues.of(scans, statement, shape, plan.columns) ?? new Map()
    const needsLookup = scans.some(({ isJoined, whole }) => isJoined && !load.covered?.has(whole.table))
    const isLookedUp = needsLookup && plan.refusal === undefined && !KeyLookup.isRefused(scans)
    const valuesOf = Scans.withoutLookup(known)
    for (const scan of scans) {
      if (!scan.isJoined || !isLookedUp)
        for (const some of Scans.rowsOf(scan, valuesOf, Causes.ofRefusal)) rows.push(some)
    }
    narrowings.push(scans)
    // These are the listed tables that it may read without a scan in the plan, as inside a function.
    for (const some of plan.hidden) rows.push(some)
    if (isLookedUp) lookups.push(KeyLookup.of(requests, scans, known, statement, plan.columns))
  }
  return { rows, omitted, lookups, narrowings, unlisted, definitions, names, time, readsSettings, ignored, refusal }
}

export const make = ({
  ask,
  columnsOf,
  planFunction,
  looksUpEachLoad = false,
  queueTime = Infinity,
  tables
}: Options): Deriver => {
  const [listed, requests] = [new Listed(tables, columnsOf), new Requests(planFunction, looksUpEachLoad)]
  const sessionChanges = lruByText<ReadonlyArray<Change>>()
  const writes = lruByText<{ readonly tables: ReadonlyArray<string> | undefined }>()
  /** Holds the catalog, and the plans that were made for it. It is undefined while the catalog cannot be read. */
  let planner: Planner | undefined
  /** When the last query was sent that found the catalog up to date. */
  let checkedAt = -Infinity
  let outdatedTags: Array<string> = []

  /** The plan of each statement while there is no catalog. */
  let withoutCatalog = catalogChanged

  const useCatalog = (catalog: Catalog | undefined) => {
    for (const tag of planner?.catalog.tags ?? []) if (!catalog?.tags.has(tag)) outdatedTags.push(tag)
    planner = catalog && new Planner(catalog, listed, requests, planner)
    sessionChanges.clear()
    writes.clear()
  }
  const readCatalog = Effect.gen(function* () {
    const sentAt = RealTime.now()
    if (
      planner === undefined ||
      planner.catalog.answer.version !== (yield* ask(`select ${CatalogVersion.version} as answer`))
    ) {
      const names = JSON.stringify(tables.map(({ all }) => all.table))
      useCatalog(new Catalog(JSON.parse(yield* ask(Relations.query, names, PlanFunction.signatureOf(planFunction)))))
    }
    checkedAt = sentAt
  }).pipe(
    // If the role may not read the catalog, or a table behind a view is locked, loads are refused. `refresh` still
    // succeeds, so that its caller goes on reading the log of changes.
    Effect.catchIf(
      (error) => isRefusal(error) || hasCode(error, lockNotAvailable),
      (error) =>
        Effect.sync(() => {
          withoutCatalog = Plan.refused(Refusal.make("unplanned/catalog", String(driverErrorOf(error))))
          useCatalog(undefined)
        })
    )
  )
  // An older answer must not replace a newer one.
  const oneAtATime = Semaphore.makeUnsafe(1).withPermit

  /** The tables that a statement may write, in each spelling that any layer's tags may have: with a schema or not. */
  const tablesWrittenBy = (catalog: Catalog, text: string) => {
    const relations = Written.by(catalog, text)
    const tagsOf = ({ listed, name, schema }: Relations.Relation) => [
      TableTags.ofTable(schema, name),
      TableTags.ofTable(undefined, name),
      ...(listed ?? []).flatMap((at) => tables[at]?.all.tagsFor(new Set()) ?? [])
    ]
    return relations && [...relations].flatMap(tagsOf).flatMap((tag) => TableTagPrefix.tableOf(tag) ?? [])
  }
  const followWrites = Effect.gen(function* () {
    const run = Effect.runForkWith(yield* Effect.withTracerEnabled(Effect.context<never>(), false))
    let [check, askedAt]: [Fiber.Fiber<void> | undefined, number] = [undefined, -Infinity]
    yield* ChangedTables.addCatalog((text, hasWritten) => {
      const [catalog, now] = [planner?.catalog, RealTime.now()]
      if (now - Math.max(checkedAt, askedAt) > checkInterval && (check === undefined || check.pollUnsafe())) {
        askedAt = now
        check = AsyncContext.outside(() => run(Effect.ignore(oneAtATime(readCatalog))))
      }
      const found = catalog && memoized(writes, text, () => ({ tables: tablesWrittenBy(catalog, text) }))
      if (found !== undefined && now - checkedAt <= 2 * checkInterval) return found.tables
      // The catalog is too old to tell which tables a write reaches, as by triggers, so it may be any (undefined). A
      // plain read still writes none, unless its transaction has sent something that looks like a write (`hasWritten`).
      return !hasWritten && (found ? found.tables : Targets.of(text))?.length === 0 ? [] : undefined
    })
  })

  /** The plan of a statement. If that shows the catalog to be outdated, the catalog is read again first. */
  const planOf = (statement: Statement, deadline: number, attempts = 2): Effect.Effect<Planned> => {
    const used = planner
    const { shape } = Parsed.of(statement.text)
    if (used === undefined || attempts === 0)
      return Effect.succeed({ statement, shape, plan: used ? catalogChanged : withoutCatalog, catalog: undefined })
    return Effect.flatMapEager(used.planOf(statement, shape, deadline), (plan) => {
      if (plan !== outdated) return Effect.succeed({ statement, shape, plan, catalog: used.catalog })
      const update = oneAtATime(Effect.suspend(() => (planner === used ? readCatalog : Effect.void)))
      const updated = requests.ask(statement.source, Effect.ignore(update), deadline)
      return Effect.flatMap(updated, () => planOf(statement, deadline, attempts - 1))
    })
  }

  /** Plans, in order, the statements that `all` has no plan for yet. It gives an `Exit` if those plans are cached. */
  const plansOf = (
    statements: ReadonlyArray<Statement>,
    deadline: number,
    all: Array<Planned>
  ): Effect.Effect<ReadonlyArray<Planned>> => {
    for (let statement = statements[all.length]; statement !== undefined; statement = statements[all.length]) {
      const next = planOf(statement, deadline)
      if (!Eager.isSuccess(next)) return Effect.flatMap(next, (one) => plansOf(statements, deadline, [...all, one]))
      all.push(next.value)
    }
    return Effect.succeed(all)
  }

  /** Runs the key lookups now, in place of deferring them, and adds their rows. */
  const withLookups = (derived: Derived, deadline: number): Effect.Effect<Derived> =>
    Effect.map(
      Effect.forEach(derived.lookups, (lookup) => lookup.run(deadline, RealTime.now() + queueTime)),
      (found) => ({ ...derived, rows: [...derived.rows, ...found.flat()], lookups: [] })
    )

  return {
    begin: (defers = false) => {
      const catalog = planner?.catalog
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
    changesBy: (text) => {
      const catalog = planner?.catalog
      return catalog === undefined ? [] : memoized(sessionChanges, text, () => Reach.of(catalog, text).changes)
    },
    followWrites,
    isOnServer: (source) =>
      Effect.suspend(() => {
        const answer = Effect.option(source.run(`select ${CatalogVersion.server} as answer`, []))
        return Effect.map(requests.ask(source, answer, RealTime.now() + limits.wait), (server) => {
          if (server?._tag !== "Some" || planner === undefined) return undefined
          const isHere = server.value === planner.catalog.answer.server
          if (!isHere) requests.forget(source)
          return isHere
        })
      }),
    refresh: oneAtATime(readCatalog),
    version: () => planner?.catalog.answer.version,
    renew: (time) => {
      checkedAt = Math.max(checkedAt, time)
    },
    checkPlans: () => {
      planner &&= new Planner(planner.catalog, listed, requests, planner)
    },
    forgetPlans: () => {
      planner &&= new Planner(planner.catalog, listed, requests)
    },
    takeOutdated: () => {
      const tags = outdatedTags
      outdatedTags = []
      return tags
    },
    tagOf: (name) => planner?.catalog.tagOf(name),
    isCurrent: (tag) => planner?.catalog.tags.has(tag) === true
  }
}
