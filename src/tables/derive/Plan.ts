/**
 * Reduces a statement's `EXPLAIN` output to a `Plan`, which says what its results depend on, for any parameters. For
 * `select name from users where id = $1`, that is the column `name` of the rows whose `id` is the first parameter, and
 * the definition of `users`. A scan is **narrowed** if equalities describe its rows in this way.
 *
 * A `Reach` has the `words` of the statement's text, and all that they may name, also through views and functions. Only
 * **listed** tables, those given to `PgCache.layer` or `Outbox.layer`, have triggers. Reading another is a **refusal**:
 * a reason not to cache. A listed table has one or more **declarations**, whose member `all` stands for all its rows.
 */

import { type Catalog, constraintsOf } from "../catalog/Catalog.ts"
import type { Reach } from "../catalog/Reach.ts"
import type { Plain } from "../declare/ColumnKinds.ts"
import type { Rows, Table } from "../declare/DeclaredTable.ts"
import * as Causes from "../plan/Causes.ts"
import type { Condition, Scope } from "../plan/Conditions.ts"
import * as Joins from "../plan/Joins.ts"
import { type Column, type Node, pathsOf, type Scan, treeOf } from "../plan/Nodes.ts"
import * as Pages from "../plan/Pages.ts"
import * as Subqueries from "../plan/Subqueries.ts"
import * as TimeCasts from "../plan/TimeCasts.ts"
import * as UsedColumns from "../plan/UsedColumns.ts"
import * as Refusal from "../Refusal.ts"
import { keyOf } from "../text/Words.ts"
import * as Collations from "./Collations.ts"
import { Declarations } from "./Declarations.ts"
import type { Listed } from "./Listed.ts"
import * as Merged from "./Merged.ts"
import * as NamedTimes from "./NamedTimes.ts"
import * as Omitted from "./Omitted.ts"
import * as ReadColumns from "./ReadColumns.ts"
import type { Root } from "./Roots.ts"
import * as Scans from "./Scans.ts"

export interface Plan {
  /** Its scans of listed tables, narrowed twice: with join keys from the statement's own result, and without. */
  readonly narrowings: readonly [ReadonlyArray<Scans.Scan>, ReadonlyArray<Scans.Scan>]
  /** How many columns the result has. */
  readonly columns: number
  /** The listed tables that it may read without a scan in the plan, as inside a function. */
  readonly hidden: ReadonlyArray<Rows>
  /** The listed tables that PostgreSQL has optimized out, as a unique index allows for an unused left join. */
  readonly omitted: ReadonlyArray<Rows>
  readonly unlisted: ReadonlyArray<string>
  /** The names of what DDL could change under it: its relations, functions, domains, and constraints it may rely on. */
  readonly definitions: ReadonlyArray<string>
  /** What reads the present time, if anything does, such as `now()`. */
  readonly time: string | undefined
  /** How a parameter such as `today` may become a time. */
  readonly namedTimes: NamedTimes.Parameters
  readonly readsSettings: boolean
  /** A column that it reads although the user's `ignoredColumns` has it, as `table.column`. */
  readonly ignored: string | undefined
  readonly refusal: Refusal.Refusal | undefined
}

/** What PostgreSQL has said of a statement. */
export interface Explained extends Root {
  readonly text: string
  /** For each placeholder, whether its type is an integer, a UUID or a text. It is null for any other type. */
  readonly kinds: ReadonlyArray<Plain | null>
  /** For each placeholder, whether its type holds only texts, and never a time. */
  readonly areTexts: NamedTimes.Parameters["areTexts"]
  /** The oids of the tables whose policies apply to its role. */
  readonly secured: ReadonlyArray<number>
  /**
   * Whether a scan gets a key lookup (a further query for the keys of a join) only if nothing else narrows it, and
   * never for a comparison with a subquery.
   */
  readonly avoidsLookups: boolean
}

/** The plan of a statement whose results are not cached. It has only what the statement's words tell. */
export const refused = (refusal: Refusal.Refusal, reach?: Reach): Plan => ({
  narrowings: [[], []],
  columns: 0,
  hidden: [],
  omitted: [],
  unlisted: [],
  definitions: [...(reach?.definitions ?? [])],
  time: reach?.time,
  namedTimes: NamedTimes.unknown,
  readsSettings: reach?.words.has("current_setting") ?? true,
  ignored: undefined,
  refusal: reach?.refusal ?? refusal
})

const refusalOfNode = ({ "Node Type": type, "Relation Name": name }: Node): Refusal.Refusal | undefined => {
  if (type === "ModifyTable") return Refusal.make("writes")
  if (type === "LockRows") return Refusal.make("locks")
  if (type === "Foreign Scan") return Refusal.make("untracked", `the foreign table ${name ?? "of a join"}`)
  return type === "Custom Scan" ? Refusal.make("untracked", "rows by the scan of an extension") : undefined
}

/**
 * Whether an alias such as `t (a, b)` renames a scan's columns, so that the plan has the new names. Such an alias is
 * among `calls`, the words before a parenthesis. The plan may add a number to it.
 */
const isRenamed = ({ Alias = "" }: Node, { calls }: Reach) =>
  [Alias, Alias.replace(/_\d+$/, "")].some((alias) => calls.has(keyOf(alias)))

/** The scans of listed tables, each with its table's declarations, and with the columns that it reads if known. */
const scansOf = (catalog: Catalog, reach: Reach, { avoidsLookups, root }: Explained, declarations: Declarations) => {
  const { printsTests } = catalog.answer
  const [usedBy, readsAll] = [UsedColumns.make(root, reach, printsTests), ReadColumns.areUnknown(catalog, reach)]
  /** The columns that decide which of a scan's rows a `LIMIT` returns. `at` is the scan's position in the tree. */
  const decidingOf = (scan: Scan, at: number) => {
    const withoutOutputs = Pages.withoutOutputs(root, scan)
    const sameScan = pathsOf(withoutOutputs)[at]
    return (
      sameScan && ReadColumns.of(scan.relation, UsedColumns.make(withoutOutputs, reach, printsTests)(sameScan), reach)
    )
  }
  const [scans, reads] = [new Map<Scan, ReadonlyArray<Table>>(), new Map<Scan, Scans.Reads>()]
  for (const [at, { node, path }] of pathsOf(root).entries()) {
    const { "Relation Name": name, Schema: schema = "" } = node
    if (name === undefined) continue
    const [relation, used, hasNewNames] = [catalog.find(schema, name), usedBy({ node, path }), isRenamed(node, reach)]
    const tables = declarations.choose(relation, `${schema}.${name}`, (column) => hasNewNames || used.has(column))
    if (relation === undefined || tables.length === 0) continue
    const scan = { node, path, relation }
    scans.set(scan, tables)
    if (readsAll || hasNewNames) continue
    const columns = ReadColumns.of(relation, used, reach)
    // Only the outbox avoids lookups, and its tags do not tell columns apart.
    const deciding = Pages.isPaged(scan) && !avoidsLookups ? decidingOf(scan, at) : undefined
    reads.set(scan, { columns, deciding: deciding?.id === columns?.id ? undefined : deciding })
  }
  return { scans, reads }
}

/** For each scan, the condition without which a row has no effect. It is empty if no equality can be trusted. */
const conditionsOf = (
  catalog: Catalog,
  reach: Reach,
  { avoidsLookups, root }: Explained,
  scans: ReadonlyArray<Scan>,
  scope: Scope
): ReadonlyMap<Scan, Condition> => {
  // The statement's placeholders are numbered from `$1001`. The plan's own values, from `$0`, must not look like them.
  const hasAmbiguousNumbers = treeOf(root).some((node) => /\$\d{4}/.test(node["Subplan Name"] ?? ""))
  // A plan does not show an operator's schema, so any `=` may be a user's, if one exists.
  const trusted = catalog.answer.hasOwnEquality || hasAmbiguousNumbers ? [] : scans
  const subqueries = avoidsLookups ? Subqueries.none : Subqueries.of(root, reach.words)
  // A hidden read, as by a function, counts too. Assuming a union is safe, since it only drops conditions.
  const mayHaveUnion = reach.words.has("union") || reach.hidden.size > 0
  return new Map(trusted.map((scan) => [scan, Joins.conditionOf(scan, scope, subqueries, mayHaveUnion)]))
}

/** Whether and how a text may become the present time, as `'now'` does. */
const timesOf = (catalog: Catalog, reach: Reach, { areTexts, root }: Explained, scans: ReadonlyArray<Scan>) => {
  const textColumns = scans.flatMap(({ relation }) =>
    Object.entries(relation.columns ?? {}).flatMap(([name, { kind }]) => (kind === "text" ? name : []))
  )
  const storedTime = TimeCasts.castsStoredText(root, new Set(textColumns)) ? TimeCasts.stored : undefined
  const { hasLiteral, ...namedTimes } = NamedTimes.of(catalog, reach, root, areTexts)
  return { time: reach.time ?? storedTime ?? (hasLiteral ? "a text such as 'now'" : undefined), namedTimes }
}

export const make = (catalog: Catalog, listed: Listed, reach: Reach, explained: Explained): Plan => {
  const { avoidsLookups, kinds, output, root, secured, text } = explained
  const nodes = treeOf(root)
  const declarations = new Declarations(listed, reach)
  const { reads, scans } = scansOf(catalog, reach, explained, declarations)
  const hidden = [...reach.hidden]
    .flatMap((relation) => catalog.familyOf(relation))
    .flatMap((table) => declarations.choose(table, `${table.schema}.${table.name}`, () => true)[0]?.all ?? [])
  const omitted = Omitted.of(catalog, reach, text, nodes, secured)

  const byAlias = new Map(scans.keys().map((scan) => [scan.node.Alias, isRenamed(scan.node, reach) ? undefined : scan]))
  const hasRenamed = nodes.some((node) => isRenamed(node, reach))
  const scope: Scope = {
    scanOf: (alias) => byAlias.get(alias),
    kinds,
    hasLooseTexts: Collations.mayBeLoose(catalog, reach, nodes, { hasRenamed, omitted }),
    hasHiddenCasts: reach.traits.has("converts")
  }
  const conditions = conditionsOf(catalog, reach, explained, [...scans.keys()], scope)
  const isRecorded = (column: Column) => listed.whereOf(scans.get(column.scan) ?? [], column) !== undefined
  const isSecured = ({ relation }: Scan) => secured.includes(relation.oid)
  // Describes each scan's rows by its equalities on columns that triggers record, and drops duplicates, as those of
  // partitions. Join keys may come from the columns of the result in `output`.
  const narrow = (output: ReadonlyArray<string>) =>
    Merged.of(Scans.of(scans, { avoidsLookups, conditions, isRecorded, isSecured, output, scope }, listed, reads))

  // Unique indexes let the planner remove an outer join, and let a query with a limit count on one partner for a row.
  const constrained = ["left", "right", "full"].some((word) => reach.words.has(word)) ? [...reach.relations] : omitted
  return {
    narrowings: [narrow(output), narrow([])],
    columns: output.length,
    hidden: Array.from(new Set(hidden), (rows) => ({ ...rows, cause: Causes.ofFunction })),
    omitted: omitted.flatMap((relation) => listed.declarationsOf(relation)[0]?.all ?? []),
    unlisted: [...declarations.unlisted],
    definitions: [...new Set([...reach.definitions, ...constrained.map(({ name }) => constraintsOf(keyOf(name)))])],
    ...timesOf(catalog, reach, explained, [...scans.keys()]),
    readsSettings: reach.words.has("current_setting"),
    ignored: declarations.ignored,
    refusal: nodes.map(refusalOfNode).find(Boolean) ?? reach.refusal ?? declarations.refusal
  }
}

const wholeScansOf = ({ narrowings: [scans] }: Plan) => scans.filter(({ terms }) => terms === undefined).length

/**
 * Chooses between the plan of a statement, and that of an equivalent one which was written to show the comparisons with
 * its subqueries. The second wins unless it narrows less.
 */
export const better = (first: Plan, second: Plan): Plan =>
  second.refusal === undefined && wholeScansOf(second) <= wholeScansOf(first) ? second : first
