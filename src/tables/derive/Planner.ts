/**
 * Asks PostgreSQL for a statement's generic plan, which holds for all parameters and shows which rows it reads, and
 * caches what follows from it (a `Plan`). From that, a cached result learns which changes of rows must invalidate it.
 * The key is the statement's **shape**: its text, normalized so that `IN` lists of any length look alike. A failure is
 * cached for a short time as a **refusal**, a reason not to cache results.
 *
 * A statement's **reach** is every table, view and function that it may use, even where the plan hides them, as inside
 * a function. Its **basis** is a hash of their definitions. After DDL, a plan is kept if its basis is unchanged.
 *
 * `EXPLAIN` runs on the statement's own pool (its `source`), inside the **plan function**: a PL/pgSQL function that the
 * migration installs, and that rolls back all that it does.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import { Lru } from "../../core/runtime/Lru.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import * as CatalogVersion from "../catalog/CatalogVersion.ts"
import * as Reach from "../catalog/Reach.ts"
import * as RealTime from "../connection/RealTime.ts"
import * as ColumnKinds from "../declare/ColumnKinds.ts"
import * as Refusal from "../Refusal.ts"
import * as SessionChanges from "../text/SessionChanges.ts"
import * as Shape from "../text/Shape.ts"
import * as Tokens from "../text/Tokens.ts"
import * as WriteDetection from "../text/WriteDetection.ts"
import * as Basis from "./Basis.ts"
import type { Listed } from "./Listed.ts"
import * as NamedTimes from "./NamedTimes.ts"
import * as Plan from "./Plan.ts"
import * as PlanFunction from "./PlanFunction.ts"
import type { Requests } from "./Requests.ts"
import * as Roots from "./Roots.ts"
import type { Statement } from "./Statement.ts"

/** Only this package's tests change these limits. Times are in milliseconds. */
export const limits = {
  /** How long a cache miss waits for all its plans, and its queries for the keys of joins. */
  wait: 1000,
  /** How long a statement is not planned again after a temporary failure, such as a lock, and after any other. */
  shortPause: 1000,
  longPause: 10_000,
  /**
   * How long a plan is kept if PostgreSQL may have folded a setting, such as the time zone, into its constants. The
   * catalog's version, by which DDL is noticed, does not show a change of a setting.
   */
  foldedLife: 60_000,
  /** The estimated memory for plans, in bytes. */
  bytes: 16_000_000,
  /** The longest normalized text that is planned, in characters. */
  length: 200_000
}

/**
 * The settings for `EXPLAIN`. Without indexes and hashes, a plan shows each condition at a scan or a join, and hardly
 * depends on the statistics. Without pruning, it has each partition whatever the parameters are. With little memory, it
 * hashes a subquery only if that has few rows. A self-join stays, since the index that makes it needless may be
 * dropped. Unknown settings are skipped.
 */
const plannerSettings = `select concat(${Object.entries({
  plan_cache_mode: "force_generic_plan",
  constraint_exclusion: "off",
  join_collapse_limit: "1",
  work_mem: "64kB",
  hash_mem_multiplier: "1",
  enable_seqscan: "on",
  enable_nestloop: "on",
  ...Object.fromEntries(
    "partition_pruning self_join_elimination indexscan indexonlyscan bitmapscan tidscan hashjoin mergejoin memoize"
      .split(" ")
      .map((name) => [`enable_${name}`, "off"])
  )
})
  .map(
    ([name, value]) =>
      `case when current_setting('${name}', true) > '' then set_config('${name}', '${value}', true) end`
  )
  .join(", ")})`

const [int4, unknownType] = [23, 705]

/** An array with one value for each placeholder, of the type that it or its elements have. */
const ofPlaceholders = (valueOf: (type: string) => string) =>
  `array(select ${valueOf("coalesce((select typelem from pg_type where oid = type and typcategory = 'A'), type)")}
    from pg_prepared_statements, unnest(parameter_types::oid[]) with ordinality as types (type, at)
    where name = '${PlanFunction.prepared}' and at >= ${Shape.firstPlaceholder} order by at)`

/**
 * A query for the facts that a plan does not print: the server and catalog version that have made it, the session's
 * `schemas`, the tables whose row security applies to its role (`secured`), and for each placeholder whether it is an
 * integer, a UUID or a text (`kinds`), and whether its type can never hold a time (`areTexts`).
 */
const factsOf = ({
  secured
}: Catalog) => `select json_build_object('server', ${CatalogVersion.server}, 'version', ${CatalogVersion.version},
  'schemas', current_schemas(true) || current_user,
  'secured', array(select oid::bigint from pg_class where oid = any ('{${secured}}') and row_security_active(oid)),
  'kinds', ${ofPlaceholders(ColumnKinds.ofType)}, 'areTexts', ${ofPlaceholders(NamedTimes.isTextType)})`

/**
 * A query for the prefixes of the extensions' settings. They tell a setting such as `hnsw.ef_search`, which may change
 * any result, from the application's own `app.user`. A connection lists a library's settings only once it has loaded
 * the library, as planning does for the functions in use. So the names of extensions and access methods count too.
 */
const extensionPrefixes = `select json_agg(lower(prefix)) from (select split_part(name, '.', 1) from pg_settings where name like '%.%'
  union select extname::text from pg_extension union select amname::text from pg_am where ${CatalogVersion.isUserDefined()}) as found (prefix)`

const [notNullViolation, checkViolation] = ["23502", "23514"]

/** A query for a null of each parameter's type that even a `NOT NULL` domain accepts: an element of a null array. */
const uncheckedNulls = `select string_agg(case typtype when 'd' then format('(null::%s)[1]', typarray::regtype) else 'null' end, ',' order by at)
  from pg_prepared_statements, unnest(parameter_types::oid[]) with ordinality as types (type, at) join pg_type on oid = type
  where name = '${PlanFunction.prepared}'`

/**
 * The oids of the placeholders' types. A slot is the range of parameters that one placeholder of the shape stands for.
 * An `IN` list has two placeholders with the same slot. The first gets the type of the list's first member. If another
 * member has a different type, the second gets that type.
 */
const typesOf = ({ slots }: Shape.Shape, { parameters, source }: Statement) =>
  slots.map(([first, last], at) => {
    const type = source.typeOf(parameters[first])
    if (slots[at - 1]?.[0] !== first) return type
    const others = parameters.slice(first, last + 1).map(source.typeOf)
    return others.find((other) => other !== type) ?? type
  })

/** Whether a statement only reads, judging by its words. `SELECT … INTO` creates a table. */
const isQuery = (text: string) =>
  /^(?:select|with|values|table)$/.test(WriteDetection.firstWordOf(text)) &&
  !WriteDetection.mayWrite(text, new Set()) &&
  !/(?<!(?:\bas|\.)\s*)\binto\b/i.test(Tokens.codeOf(text))

/** Is given in place of a plan if the catalog has changed since it was read. */
export const outdated = Symbol()

type Outcome = Plan.Plan | typeof outdated

interface Entry {
  readonly outcome: Outcome | Fiber.Fiber<Outcome>
  readonly bytes: number
  /** When it expires, by the monotonic clock. */
  readonly until: number
  /** The id of the last planner for whose catalog the plan is known to be valid. Each new catalog gets a planner. */
  planner: number
  /** What a later planner needs to check the plan. A refusal has none, so its statement is planned again. */
  readonly basis?: { readonly hash: string; readonly schemas: ReadonlyArray<string> } | undefined
}

/** An estimate of the memory that some plain data takes, in bytes. What it holds several times counts once. */
const bytesOf = (value: unknown, seen = new Set<unknown>()): number => {
  if (seen.has(value)) return 8
  seen.add(value)
  if (typeof value === "string") return 24 + value.length
  if (typeof value === "function") return 128
  if (typeof value !== "object" || value === null) return 8
  return Object.values(value).reduce<number>((sum, part) => sum + bytesOf(part, seen), 40)
}

const isFiber = (outcome: Entry["outcome"]): outcome is Fiber.Fiber<Outcome> =>
  outcome !== outdated && "pollUnsafe" in outcome

const timedOut = Plan.refused(Refusal.make("unplanned", "its pool has not answered in time"))

let lastPlannerId = 0

/** Plans for one state of the catalog, and of the columns that the triggers record. */
export class Planner {
  readonly catalog: Catalog
  /** The tables that the user has given to the layer, whose triggers record their changes. */
  readonly #listed: Listed
  /** Runs queries on the application's pools, and lets a caller stop waiting for them at a deadline. */
  readonly #requests: Requests
  readonly #id = ++lastPlannerId
  readonly #basisOf: (reach: Reach.Reach) => string
  readonly #plans: Lru<string, Entry>

  /** Takes over the plans of an `earlier` planner, and checks each at its next use. */
  constructor(catalog: Catalog, listed: Listed, requests: Requests, earlier?: Planner) {
    this.catalog = catalog
    this.#listed = listed
    this.#requests = requests
    this.#basisOf = Basis.make(catalog, listed)
    this.#plans =
      earlier === undefined ? new Lru(Infinity, limits.bytes, (key, { bytes }) => key.length + bytes) : earlier.#plans
  }

  /** The plan of a statement. At the `deadline`, it is a refusal, and the planning goes on for later loads. */
  planOf(statement: Statement, shape: Shape.Shape, deadline: number): Effect.Effect<Outcome> {
    if (shape.text.length > limits.length) return Effect.succeed(Plan.refused(Refusal.make("unplanned/long")))
    const types = typesOf(shape, statement)
    // The transaction's local settings are part of the key, except those that cannot change a generic plan: timeouts
    // and the like, and the application's own (`isCustom`), such as `app.user`.
    const relevant = PlanFunction.settingsForPlanning(statement.settings).filter(
      ([name]) => !SessionChanges.isCustom(name, statement.source.extensions)
    )
    const key = `${this.#requests.idOf(statement.source)} ${types} ${relevant.length > 0 ? JSON.stringify(relevant) : ""} ${shape.text}`
    const known = this.#plans.use(key)
    const outcome =
      known !== undefined && this.#isValid(known, shape, types)
        ? known.outcome
        : this.#start(key, statement, shape, types)
    if (!isFiber(outcome)) return Effect.succeed(outcome)
    return Effect.map(
      this.#requests.join(statement.source, outcome, deadline),
      Option.getOrElse(() => timedOut)
    )
  }

  /** Whether an entry may still be used. An earlier planner's entry is adopted if its basis is unchanged. */
  #isValid(entry: Entry, shape: Shape.Shape, types: ReadonlyArray<number>): boolean {
    const { basis, planner, until } = entry
    if (planner !== this.#id && basis !== undefined) {
      const reach = Reach.within(this.catalog, shape.text, basis.schemas, types)
      if (basis.hash === this.#basisOf(reach)) entry.planner = this.#id
    }
    return entry.planner === this.#id && until > RealTime.now()
  }

  /** Gives a refusal at once if the text suffices for that. Otherwise it forks the planning, which callers share. */
  #start(key: string, statement: Statement, shape: Shape.Shape, types: ReadonlyArray<number>): Entry["outcome"] {
    const cache = (outcome: Outcome, lifetime = Infinity, basis?: Entry["basis"]) => {
      const bytes = 300 + bytesOf([outcome, basis])
      this.#plans.set(key, { outcome, bytes, until: RealTime.now() + lifetime, planner: this.#id, basis })
      return outcome
    }
    // The text is empty if the driver does not show it.
    if (shape.text === "") return cache(Plan.refused(Refusal.make("unplanned/hidden")))
    const [text = "", ...further] = Tokens.split(shape.text)
    if (!isQuery(text) || further.some((part) => Tokens.codeOf(part).trim() !== ""))
      return cache(Plan.refused(Refusal.make("writes")))
    // The migration has not run. A statement that locks rows is refused for that, since no migration would help it.
    if (!this.catalog.answer.hasPlanFunction) {
      const locks = /\bfor\s+(?:no\s+key\s+|key\s+)?(?:update|share)\b/i.test(Tokens.codeOf(text))
      const refusal = locks ? Refusal.make("locks") : Refusal.make("unmigrated", this.#requests.planFunction)
      return cache(Plan.refused(refusal, Reach.of(this.catalog, text)))
    }
    // A key lookup is a further query that finds which rows a join has read. If each miss would have to run it, a plan
    // uses it only for a table whose rows nothing else narrows down.
    const avoidsLookups = this.#requests.looksUpEachLoad
    // Before PostgreSQL 17, a plan may not print the comparison of an `IN` or `EXISTS` subquery (`printsTests`).
    // `Roots.of` then also explains an equivalent statement that shows it, and `Plan.better` chooses between the plans.
    const needsComparisons = !avoidsLookups && !this.catalog.answer.printsTests
    const explained = Roots.of(text, needsComparisons, (some) => this.#explain(statement, some, types))
    const prepare = (some: string) => this.#call(statement, some, types, [])
    // A literal such as 'today' may be a time, so that the result changes without a write. `hasOnlyTexts` asks
    // PostgreSQL whether all such literals are mere texts.
    const planned = Effect.match(Effect.zip(explained, NamedTimes.hasOnlyTexts(text, prepare)), {
      onFailure: ({ code, message }) => {
        // Errors of syntax or access (42), unsupported features (0A) and data (22) do not pass by themselves.
        const pause = /^(?:42|0A|22)/.test(code) ? limits.longPause : limits.shortPause
        // The messages of data errors, `RAISE` and syntax errors may quote a value, so only their codes are shown.
        const error = /^(?:22|P0|42601)/.test(code) ? `error ${code}` : message
        return cache(Plan.refused(Refusal.make("unplanned", error), Reach.of(this.catalog, text)), pause)
      },
      onSuccess: ([{ facts, prefixes, roots }, hasOnlyTexts]) => {
        for (const prefix of JSON.parse(prefixes ?? "[]")) statement.source.extensions?.add(prefix)
        const { schemas, server, version, ...rest } = JSON.parse(facts)
        // The pool leads to another server than the layer watches. The pause is short, since that may soon change, as
        // after a failover.
        if (server !== this.catalog.answer.server)
          return cache(Plan.refused(Refusal.make("elsewhere")), limits.shortPause)
        // The statement may call a function that this catalog lacks.
        if (version !== this.catalog.answer.version) return cache(outdated, 0)
        const reach = Reach.within(this.catalog, shape.text, schemas, types)
        // `reach.time` says that the statement may depend on the time. If a literal such as 'today' has proved to be a
        // mere text, the reach is computed again without counting it (`true`). There is no such proof if the statement
        // calls a user's function (`callsCode`), which may cast the text unseen.
        const areTexts = reach.time !== undefined && hasOnlyTexts && !NamedTimes.callsCode(this.catalog, reach)
        const finalReach = areTexts ? Reach.within(this.catalog, shape.text, schemas, types, true) : reach
        const made = roots
          .map((root) => Plan.make(this.catalog, this.#listed, finalReach, { ...rest, ...root, text, avoidsLookups }))
          .reduce(Plan.better)
        const ttl = reach.mayFoldSettings ? limits.foldedLife : Infinity
        return cache(made, ttl, made.refusal === undefined ? { hash: this.#basisOf(reach), schemas } : undefined)
      }
    })
    const guarded = Effect.catchDefect(planned, (defect) =>
      Effect.succeed(cache(Plan.refused(Refusal.make("unplanned", String(defect))), limits.longPause))
    )
    const fiber = this.#requests.start(statement.source, guarded)
    // No fiber is started while too many earlier queries on this pool are overdue.
    if (fiber === undefined) return timedOut
    if (fiber.pollUnsafe() === undefined)
      this.#plans.set(key, { outcome: fiber, bytes: 0, until: RealTime.now() + limits.longPause, planner: this.#id })
    return fiber
  }

  /**
   * Has the plan function prepare a text and run some queries. A shape's placeholders begin at `$1001`, to differ from
   * a plan's own `$0`, `$1` and so on, so dummy types fill the lower numbers.
   */
  #call({ settings, source }: Statement, text: string, oids: ReadonlyArray<number>, queries: ReadonlyArray<string>) {
    const types = [...Array<number>(Shape.firstPlaceholder - 1).fill(int4), ...oids.map((type) => type || unknownType)]
    return PlanFunction.call(this.#requests.planFunction, source, { settings, statement: { text, types }, queries })
  }

  /**
   * Explains a text with null for each parameter, since a generic plan ignores the values. If a domain's constraint
   * rejects a null, it tries again with `uncheckedNulls`.
   */
  #explain(statement: Statement, text: string, types: ReadonlyArray<number>) {
    const call = (...queries: ReadonlyArray<string>) => this.#call(statement, text, types, queries)
    const explain = (values: string) => {
      const plan = `explain (verbose, costs off, format json) execute ${PlanFunction.prepared} (${values})`
      return call(factsOf(this.catalog), plannerSettings, plan, extensionPrefixes)
    }
    return explain(
      Array(Shape.firstPlaceholder - 1 + types.length)
        .fill("null")
        .join()
    ).pipe(
      Effect.catchIf(
        ({ code }) => code === notNullViolation || code === checkViolation,
        () => Effect.flatMap(call(uncheckedNulls), ([values = ""]) => explain(values))
      ),
      Effect.map(([facts = "", , plan = "", prefixes]) => ({ facts, plan, prefixes }))
    )
  }
}
