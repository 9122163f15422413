/**
 * Asks PostgreSQL for a statement's generic plan, which holds for all parameters and shows which rows it reads, and
 * caches what follows from it. The key is the statement's normalized text (`Shape.ts`). After DDL, a plan is kept if
 * all that it uses is unchanged (`Basis.ts`). A failure is cached for a short time as a refusal, a reason not to cache
 * results.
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
  /** How long a statement is not planned again after a failure that passes, such as a lock, and after any other. */
  shortPause: 1000,
  longPause: 10_000,
  /** How long a plan is kept whose constants may depend on the server's settings, which the catalog version lacks. */
  foldedLife: 60_000,
  /** The estimated memory for plans, in bytes. */
  bytes: 16_000_000,
  /** The longest normalized text that is planned, in characters. */
  length: 200_000
}

/**
 * Without indexes and hashes, a plan shows each condition at a scan or a join, and hardly depends on the statistics.
 * Without pruning, it has each partition whatever the parameters are. With little memory, it hashes a subquery only if
 * that has few rows. A self-join stays, since the index that makes it needless may be dropped. A setting that the server
 * lacks is left out.
 */
const settings = `select concat(${Object.entries({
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

/** A query for all that is asked beside the plan. */
const factsOf = ({
  secured
}: Catalog) => `select json_build_object('server', ${CatalogVersion.server}, 'version', ${CatalogVersion.version},
  'schemas', current_schemas(true) || current_user,
  'secured', array(select oid::bigint from pg_class where oid = any ('{${secured}}') and row_security_active(oid)),
  'kinds', ${ofPlaceholders(ColumnKinds.ofType)}, 'areTexts', ${ofPlaceholders(NamedTimes.isTextType)})`

/**
 * A query for the prefixes of the extensions' settings. A connection knows a library's settings only once it has loaded
 * that, as the plan does for its functions. The names of extensions and of their kinds of indexes stand for the others.
 */
const extensions = `select json_agg(lower(prefix)) from (select split_part(name, '.', 1) from pg_settings where name like '%.%'
  union select extname::text from pg_extension union select amname::text from pg_am where ${CatalogVersion.isOwn()}) as found (prefix)`

const [notNullViolation, checkViolation] = ["23502", "23514"]

/** A query for a null of each parameter's type. A domain may forbid null, but does not check an element of a missing array. */
const uncheckedNulls = `select string_agg(case typtype when 'd' then format('(null::%s)[1]', typarray::regtype) else 'null' end, ',' order by at)
  from pg_prepared_statements, unnest(parameter_types::oid[]) with ordinality as types (type, at) join pg_type on oid = type
  where name = '${PlanFunction.prepared}'`

/** The types of a shape's placeholders. A list's two placeholders get different ones if its members have. */
const typesOf = ({ slots }: Shape.Shape, { parameters, source }: Statement) =>
  slots.map(([first, last], at) => {
    const type = source.typeOf(parameters[first])
    if (slots[at - 1]?.[0] !== first) return type
    const others = parameters.slice(first, last + 1).map(source.typeOf)
    return others.find((other) => other !== type) ?? type
  })

const isQuery = (text: string) =>
  /^(?:select|with|values|table)$/.test(WriteDetection.firstWordOf(text)) &&
  !WriteDetection.mayWrite(text, new Set()) &&
  !/(?<!(?:\bas|\.)\s*)\binto\b/i.test(Tokens.codeOf(text))

/** Says that the catalog has changed since it was read. */
export const outdated = Symbol()

type Outcome = Plan.Plan | typeof outdated

interface Entry {
  readonly outcome: Outcome | Fiber.Fiber<Outcome>
  readonly bytes: number
  /** When it is asked again, by the monotonic clock. */
  readonly until: number
  /** The number of the planner for whose catalog it is known to hold. */
  planner: number
  /** What a later planner needs to check it. A refusal has none, and is asked again. */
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

const late = Plan.refused(Refusal.make("unplanned", "its pool has not answered in time"))

let planners = 0

/** Plans for one state of the catalog, and of the columns that the triggers record. */
export class Planner {
  readonly catalog: Catalog
  readonly #listed: Listed
  readonly #requests: Requests
  readonly #id = ++planners
  readonly #basisOf: (reach: Reach.Reach) => string
  readonly #plans: Lru<string, Entry>

  /** It takes over the plans of an `earlier` one, and checks each at its next use. */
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
    // The application's own settings, such as the current user, do not change a generic plan.
    const own = PlanFunction.needed(statement.settings).filter(
      ([name]) => !SessionChanges.isCustom(name, statement.source.extensions)
    )
    const key = `${this.#requests.idOf(statement.source)} ${types} ${own.length > 0 ? JSON.stringify(own) : ""} ${shape.text}`
    const known = this.#plans.use(key)
    const outcome =
      known !== undefined && this.#holds(known, shape, types)
        ? known.outcome
        : this.#start(key, statement, shape, types)
    if (!isFiber(outcome)) return Effect.succeed(outcome)
    return Effect.map(
      this.#requests.join(statement.source, outcome, deadline),
      Option.getOrElse(() => late)
    )
  }

  #holds(entry: Entry, shape: Shape.Shape, types: ReadonlyArray<number>): boolean {
    const { basis, planner, until } = entry
    if (planner !== this.#id && basis !== undefined) {
      const reach = Reach.within(this.catalog, shape.text, basis.schemas, types)
      if (basis.hash === this.#basisOf(reach)) entry.planner = this.#id
    }
    return entry.planner === this.#id && until > RealTime.now()
  }

  #start(key: string, statement: Statement, shape: Shape.Shape, types: ReadonlyArray<number>): Entry["outcome"] {
    const keep = (outcome: Outcome, pause = Infinity, basis?: Entry["basis"]) => {
      const bytes = 300 + bytesOf([outcome, basis])
      this.#plans.set(key, { outcome, bytes, until: RealTime.now() + pause, planner: this.#id, basis })
      return outcome
    }
    if (shape.text === "") return keep(Plan.refused(Refusal.make("unplanned/hidden")))
    const [text = "", ...further] = Tokens.split(shape.text)
    if (!isQuery(text) || further.some((part) => Tokens.codeOf(part).trim() !== ""))
      return keep(Plan.refused(Refusal.make("writes")))
    if (!this.catalog.answer.hasPlanFunction) {
      const locks = /\bfor\s+(?:no\s+key\s+|key\s+)?(?:update|share)\b/i.test(Tokens.codeOf(text))
      const refusal = locks ? Refusal.make("locks") : Refusal.make("unmigrated", this.#requests.planFunction)
      return keep(Plan.refused(refusal, Reach.of(this.catalog, text)))
    }
    const avoidsLookups = this.#requests.looksUpEachLoad
    const needsTests = !avoidsLookups && !this.catalog.answer.printsTests
    const explained = Roots.of(text, needsTests, (some) => this.#explain(statement, some, types))
    const prepare = (some: string) => this.#call(statement, some, types, [])
    const planned = Effect.match(Effect.zip(explained, NamedTimes.hasOnlyTexts(text, prepare)), {
      onFailure: ({ code, message }) => {
        const pause = /^(?:42|0A|22)/.test(code) ? limits.longPause : limits.shortPause
        // These messages may quote a value.
        const error = /^(?:22|P0|42601)/.test(code) ? `error ${code}` : message
        return keep(Plan.refused(Refusal.make("unplanned", error), Reach.of(this.catalog, text)), pause)
      },
      onSuccess: ([{ facts, prefixes, roots }, hasOnlyTexts]) => {
        for (const prefix of JSON.parse(prefixes ?? "[]")) statement.source.extensions?.add(prefix)
        const { schemas, server, version, ...rest } = JSON.parse(facts)
        // The application's pool may lead to the watched server again, as after a failover.
        if (server !== this.catalog.answer.server)
          return keep(Plan.refused(Refusal.make("elsewhere")), limits.shortPause)
        // The statement may call a function that this catalog lacks.
        if (version !== this.catalog.answer.version) return keep(outdated, 0)
        const reach = Reach.within(this.catalog, shape.text, schemas, types)
        const areTexts = reach.time !== undefined && hasOnlyTexts && !NamedTimes.callsCode(this.catalog, reach)
        const read = areTexts ? Reach.within(this.catalog, shape.text, schemas, types, true) : reach
        const made = roots
          .map((root) => Plan.make(this.catalog, this.#listed, read, { ...rest, ...root, text, avoidsLookups }))
          .reduce(Plan.better)
        const life = reach.mayFoldSettings ? limits.foldedLife : Infinity
        return keep(made, life, made.refusal === undefined ? { hash: this.#basisOf(reach), schemas } : undefined)
      }
    })
    const guarded = Effect.catchDefect(planned, (defect) =>
      Effect.succeed(keep(Plan.refused(Refusal.make("unplanned", String(defect))), limits.longPause))
    )
    const fiber = this.#requests.start(statement.source, guarded)
    if (fiber === undefined) return late
    if (fiber.pollUnsafe() === undefined)
      this.#plans.set(key, { outcome: fiber, bytes: 0, until: RealTime.now() + limits.longPause, planner: this.#id })
    return fiber
  }

  /** Prepares a text, and runs some queries. */
  #call(
    { settings: own, source }: Statement,
    text: string,
    given: ReadonlyArray<number>,
    queries: ReadonlyArray<string>
  ) {
    const types = [...Array<number>(Shape.firstPlaceholder - 1).fill(int4), ...given.map((type) => type || unknownType)]
    return PlanFunction.call(this.#requests.planFunction, source, {
      settings: own,
      statement: { text, types },
      queries
    })
  }

  #explain(statement: Statement, text: string, types: ReadonlyArray<number>) {
    const call = (...queries: ReadonlyArray<string>) => this.#call(statement, text, types, queries)
    const explain = (values: string) => {
      const plan = `explain (verbose, costs off, format json) execute ${PlanFunction.prepared} (${values})`
      return call(factsOf(this.catalog), settings, plan, extensions)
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
