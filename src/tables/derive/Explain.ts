/**
 * Asks PostgreSQL for a statement's generic plan, and for the facts that the cache needs in order to read it. The
 * queries run on the statement's own pool, for its role and settings, inside the **plan function**: a PL/pgSQL function
 * that the migration installs. It prepares a text, gives the value of each query, and rolls back all that it has done.
 *
 * The statement's placeholders have been renumbered to begin at `$1001`, to differ from a plan's own `$0`, `$1` and so
 * on. Dummy parameters fill the lower numbers.
 */
import * as Effect from "effect/Effect"
import type { Catalog } from "../catalog/Catalog.ts"
import * as CatalogVersion from "../catalog/CatalogVersion.ts"
import * as ColumnKinds from "../declare/ColumnKinds.ts"
import * as Shape from "../text/Shape.ts"
import * as NamedTimes from "./NamedTimes.ts"
import type { Explained } from "./Plan.ts"
import * as PlanFunction from "./PlanFunction.ts"
import type { Requests } from "./Requests.ts"
import * as Roots from "./Roots.ts"
import type { Statement } from "./Statement.ts"

export interface Answer {
  readonly text: string
  /** The top node of its plan. A second one is of an equivalent statement, whose plan may show more conditions. */
  readonly roots: ReadonlyArray<Roots.Root>
  readonly facts: Pick<Catalog["answer"], "server" | "version" | "schemas"> &
    Pick<Explained, "secured" | "kinds" | "areTexts">
  readonly extensionPrefixes: ReadonlyArray<string>
  /** Whether PostgreSQL reads each literal such as `'today'` as a mere text, and not as a time. */
  readonly hasOnlyTexts: boolean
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
 * Explains `text`, the normalized form of a statement. `oids` are its placeholders' types, with 0 for an unknown one.
 */
export const of = (
  catalog: Catalog,
  { looksUpEachLoad, planFunction }: Requests,
  { settings, source }: Statement,
  text: string,
  oids: ReadonlyArray<number>
): Effect.Effect<Answer, PlanFunction.Failure> => {
  const types = [...Array<number>(Shape.firstPlaceholder - 1).fill(int4), ...oids.map((type) => type || unknownType)]
  const prepareAndRun = (sql: string, ...queries: ReadonlyArray<string>) =>
    PlanFunction.call(planFunction, source, { settings, statement: { text: sql, types }, queries })
  const explainWith = (sql: string, values: string) => {
    const plan = `explain (verbose, costs off, format json) execute ${PlanFunction.prepared} (${values})`
    return prepareAndRun(sql, factsOf(catalog), plannerSettings, plan, extensionPrefixes)
  }
  // A generic plan ignores the values, so each is null. A domain's constraint may reject a plain null.
  const explain = (sql: string) =>
    explainWith(sql, types.map(() => "null").join()).pipe(
      Effect.catchIf(
        ({ code }) => code === notNullViolation || code === checkViolation,
        () => Effect.flatMap(prepareAndRun(sql, uncheckedNulls), ([values = ""]) => explainWith(sql, values))
      ),
      Effect.map(([facts = "", , plan = "", prefixes]) => ({ facts, plan, prefixes }))
    )
  // Before PostgreSQL 17, a plan may not print the comparison of an `IN` or `EXISTS` subquery, so an equivalent
  // statement that shows it is explained too. A layer that avoids further queries for join keys does not use those
  // comparisons.
  const needsComparisons = !looksUpEachLoad && !catalog.answer.printsTests
  const answers = Effect.zip(Roots.of(text, needsComparisons, explain), NamedTimes.hasOnlyTexts(text, prepareAndRun))
  return Effect.map(answers, ([{ facts, prefixes, roots }, hasOnlyTexts]) => ({
    text,
    roots,
    extensionPrefixes: JSON.parse(prefixes ?? "[]"),
    facts: JSON.parse(facts),
    hasOnlyTexts
  }))
}
