/**
 * Keeps a copy of PostgreSQL's system catalog up to date, together with all that is cached for that copy: the
 * statements' query plans, the tables that they write, and what they change in their sessions. The catalog's version, a
 * hash, tells whether DDL has happened. If so, the catalog is read again, and a new `Planner` checks each plan at its
 * next use.
 *
 * While there is no current copy, each statement gets a **refusal** in place of its plan: a reason not to cache its
 * result. A cached result has a **definition tag** for each schema object that it uses, such as a view. DDL on the
 * object outdates that tag. The **layer** is the `PgCache.layer` or `Outbox.layer` that owns this copy.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogVersion from "../catalog/CatalogVersion.ts"
import * as Reach from "../catalog/Reach.ts"
import * as Relations from "../catalog/Relations.ts"
import * as Written from "../catalog/Written.ts"
import { driverErrorOf, hasCode, isRefusal } from "../connection/Pool.ts"
import * as RealTime from "../connection/RealTime.ts"
import type * as Session from "../connection/Session.ts"
import type { Table } from "../declare/DeclaredTable.ts"
import * as TableTags from "../declare/TableTags.ts"
import * as ChangedTables from "../observe/ChangedTables.ts"
import * as Refusal from "../Refusal.ts"
import * as Parsed from "../text/Parsed.ts"
import type { Change } from "../text/SessionChanges.ts"
import type { Shape } from "../text/Shape.ts"
import * as Targets from "../text/Targets.ts"
import { Listed } from "./Listed.ts"
import * as Plan from "./Plan.ts"
import * as PlanFunction from "./PlanFunction.ts"
import { limits, outdated, Planner } from "./Planner.ts"
import type { Requests } from "./Requests.ts"
import type { Source, Statement } from "./Statement.ts"

export interface Options {
  readonly tables: ReadonlyArray<Table>
  /** The columns that a table's triggers record, by its quoted name, as `Rows.tagsFor` takes them. */
  readonly columnsOf: (table: string) => ReadonlySet<string> | undefined
  /**
   * Runs a query on the layer's own pool, and gives the column `answer` of its only row. A query with parameters needs
   * `jit` off, as in a `Session`'s transaction, since compiling the catalog's query takes seconds.
   */
  readonly ask: (text: string, ...parameters: ReadonlyArray<string>) => Session.Query<string>
}

/** What the layer calls to keep the copy current, and to ask about it. */
export interface Controls {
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
  readonly version: () => string | undefined
  /** Replaces a `refresh`, if the caller knows that the catalog was still current at this monotonic time. */
  readonly renew: (time: number) => void
  /** Call it when `columnsOf` has changed. Only the statements that read a changed table are planned again. */
  readonly checkPlans: () => void
  /** Plans each statement again, since something may have changed that the catalog does not show. */
  readonly forgetPlans: () => void
  /** The definition tags that have become outdated since the last call. */
  readonly takeOutdated: () => ReadonlyArray<string>
  /** The definition tag for a name, if a relation, a function or a domain has that. */
  readonly tagOf: (name: string) => string | undefined
  /** Whether a definition tag, which may come from another process, is up to date. */
  readonly isCurrent: (tag: string) => boolean
}

export interface Planned {
  readonly statement: Statement
  /** Its normalized text, and which parameters each placeholder of that text stands for. */
  readonly shape: Shape
  readonly plan: Plan.Plan
  /** The catalog for which the plan holds. It is undefined if the statement was refused for lack of a current one. */
  readonly catalog: Catalog | undefined
}

export const catalogChanged = Plan.refused(Refusal.make("changed"))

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

/** The tables that a statement may write, in each spelling that any layer's tags may have: with a schema or not. */
const tablesWrittenBy = (catalog: Catalog, tables: ReadonlyArray<Table>, text: string) => {
  const relations = Written.by(catalog, text)
  const tagsOf = ({ listed, name, schema }: Relations.Relation) => [
    TableTags.ofTable(schema, name),
    TableTags.ofTable(undefined, name),
    ...(listed ?? []).flatMap((at) => tables[at]?.all.tagsFor(new Set()) ?? [])
  ]
  return relations && [...relations].flatMap(tagsOf).flatMap((tag) => TableTagPrefix.tableOf(tag) ?? [])
}

/** `requests` runs queries on the application's pools, and lets a caller stop waiting for them at a deadline. */
export const make = ({ ask, columnsOf, tables }: Options, requests: Requests) => {
  const listed = new Listed(tables, columnsOf)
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
      const answer = yield* ask(Relations.query, names, PlanFunction.signatureOf(requests.planFunction))
      useCatalog(new Catalog(JSON.parse(answer)))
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

  const followWrites = Effect.gen(function* () {
    const run = Effect.runForkWith(yield* Effect.withTracerEnabled(Effect.context<never>(), false))
    let [check, askedAt]: [Fiber.Fiber<void> | undefined, number] = [undefined, -Infinity]
    yield* ChangedTables.addCatalog((text, hasWritten) => {
      const [catalog, now] = [planner?.catalog, RealTime.now()]
      if (now - Math.max(checkedAt, askedAt) > checkInterval && (check === undefined || check.pollUnsafe())) {
        askedAt = now
        check = AsyncContext.outside(() => run(Effect.ignore(oneAtATime(readCatalog))))
      }
      const found = catalog && memoized(writes, text, () => ({ tables: tablesWrittenBy(catalog, tables, text) }))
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

  const controls: Controls = {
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
  return { controls, planOf, catalog: () => planner?.catalog }
}
