/**
 * Reduces a statement's `EXPLAIN` output to a `Plan`, which says what its results depend on, for any parameters. For
 * `select name from users where id = $1`, that is the column `name` of the rows whose `id` is the first parameter, and
 * the definition of `users`. A scan is **narrowed** if equalities describe its rows in this way.
 *
 * A `Reach` has the `words` of the statement's text, and all that they may name, also through views and functions. Only
 * **listed** tables, those given to `PgCache.layer` or `Outbox.layer`, have triggers. Reading another is a **refusal**:
 * a reason not to cache. A table may be listed by several **declarations**, each with the columns that its triggers
 * record, and those whose updates it ignores.
 */

import { type Catalog, constraintsOf } from "../catalog/Catalog.ts"
import type { Reach } from "../catalog/Reach.ts"
import type { Relation } from "../catalog/Relations.ts"
import type { Plain } from "../declare/ColumnKinds.ts"
import type { Rows, Table } from "../declare/DeclaredTable.ts"
import * as Causes from "../plan/Causes.ts"
import * as Joins from "../plan/Joins.ts"
import { type Column, type Node, pathsOf, type Scan } from "../plan/Nodes.ts"
import * as Pages from "../plan/Pages.ts"
import * as Subqueries from "../plan/Subqueries.ts"
import * as TimeCasts from "../plan/TimeCasts.ts"
import * as UsedColumns from "../plan/UsedColumns.ts"
import * as Refusal from "../Refusal.ts"
import { keyOf } from "../text/Words.ts"
import * as Collations from "./Collations.ts"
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

const untrackedKinds: Readonly<Record<string, string>> = { m: "materialized view", f: "foreign table", S: "sequence" }

const refusalOfNode = ({ "Node Type": type, "Relation Name": name }: Node): Refusal.Refusal | undefined => {
  if (type === "ModifyTable") return Refusal.make("writes")
  if (type === "LockRows") return Refusal.make("locks")
  if (type === "Foreign Scan") return Refusal.make("untracked", `the foreign table ${name ?? "of a join"}`)
  return type === "Custom Scan" ? Refusal.make("untracked", "rows by the scan of an extension") : undefined
}

export const make = (catalog: Catalog, listed: Listed, reach: Reach, explained: Explained): Plan => {
  const { avoidsLookups, kinds, output, root, secured, text } = explained
  const nodes = pathsOf(root)
  let refusal = nodes.map(({ node }) => refusalOfNode(node)).find(Boolean) ?? reach.refusal
  const unlisted = new Set<string>()
  let ignored: string | undefined

  /**
   * The user's `Table` objects for a relation, if possible only those that ignore no column which `isRead`. Those that
   * ignore the most come first, to save invalidations. It also sets `refusal`, `unlisted` and `ignored`.
   */
  const declarationsOf = (relation: Relation | undefined, name: string, isRead: (column: string) => boolean) => {
    const all = relation === undefined ? [] : listed.declarationsOf(relation)
    const kind = untrackedKinds[relation?.kind ?? ""]
    if (kind !== undefined) refusal ??= Refusal.make("untracked", `the ${kind} ${name}`)
    else if (name.startsWith("pg_temp")) refusal ??= Refusal.make("untracked", `the temporary table ${name}`)
    else if (all.length === 0) refusal ??= Refusal.make("unlisted", name)
    if (all.length === 0) unlisted.add(name)
    // For each declaration, an ignored column that is read. An ignored update changes `xmin` too.
    const ignoredReads = all.map(
      ({ ignoredColumns }) => ignoredColumns && (reach.words.has("xmin") ? "xmin" : ignoredColumns.find(isRead))
    )
    const complete = all.filter((_, at) => ignoredReads[at] === undefined)
    if (complete.length === 0 && all[0] !== undefined) ignored ??= `${all[0].table}.${ignoredReads[0]}`
    const rank = ({ ignoredColumns }: Table) => ignoredColumns?.length ?? -1
    return (complete.length > 0 ? complete : all).toSorted((one, other) => rank(other) - rank(one))
  }

  // An alias such as `t (a, b)` renames columns, and the plan has the new names. Such an alias is among `reach.calls`,
  // the words before a parenthesis. The plan may add a number to it.
  const isRenamed = ({ Alias = "" }: Node) =>
    [Alias, Alias.replace(/_\d+$/, "")].some((alias) => reach.calls.has(keyOf(alias)))
  // From PostgreSQL 17 on, a plan prints each comparison with a subquery's rows, and so shows the columns in it.
  const { printsTests } = catalog.answer
  const [usedBy, readsAll] = [UsedColumns.make(root, reach, printsTests), ReadColumns.areUnknown(catalog, reach)]
  // For each scan of a listed table: its declarations, and the columns that it reads, unless any may matter.
  const [scans, reads] = [new Map<Scan, ReadonlyArray<Table>>(), new Map<Scan, Scans.Reads>()]
  for (const [at, { node, path }] of nodes.entries()) {
    const { "Relation Name": name, Schema: schema = "" } = node
    if (name === undefined) continue
    const relation = catalog.find(schema, name)
    const used = usedBy({ node, path })
    const tables = declarationsOf(relation, `${schema}.${name}`, (column) => isRenamed(node) || used.has(column))
    if (relation === undefined || tables.length === 0) continue
    const scan = { node, path, relation }
    scans.set(scan, tables)
    if (readsAll || isRenamed(node)) continue
    const all = ReadColumns.of(relation, used, reach)
    // Under a `LIMIT`, also find the columns that decide which rows are returned: those used without the outputs.
    const withoutOutputs = Pages.isPaged(scan) && !avoidsLookups ? Pages.withoutOutputs(root, scan) : undefined
    const sameScan = withoutOutputs && pathsOf(withoutOutputs)[at]
    const deciding =
      withoutOutputs &&
      sameScan &&
      ReadColumns.of(relation, UsedColumns.make(withoutOutputs, reach, printsTests)(sameScan), reach)
    reads.set(scan, { all, deciding: deciding?.id === all?.id ? undefined : deciding })
  }
  const hidden = [...reach.hidden]
    .flatMap((relation) => catalog.familyOf(relation))
    .flatMap((relation) => declarationsOf(relation, `${relation.schema}.${relation.name}`, () => true)[0]?.all ?? [])

  const byAlias = new Map(
    Array.from(scans.keys(), (scan) => [scan.node.Alias, isRenamed(scan.node) ? undefined : scan])
  )
  const tree = nodes.map(({ node }) => node)
  const omitted = Omitted.of(catalog, reach, text, tree, secured)
  // What is needed to read the plan's conditions. An equality may not be exact under a collation that calls different
  // texts equal (`hasLooseTexts`), or if a printed cast hides a cast to a domain (`hasHiddenCasts`).
  const scope = {
    scanOf: (alias: string) => byAlias.get(alias),
    kinds,
    hasLooseTexts: Collations.mayBeLoose(catalog, reach, tree, { hasRenamed: tree.some(isRenamed), omitted }),
    hasHiddenCasts: reach.traits.has("converts")
  }
  // No equality is trusted beside a user's `=`, since a plan does not show an operator's schema. Nor is it if the
  // plan's own values reach `$1000`, and so look like placeholders.
  const isEqualityExact =
    !catalog.answer.hasOwnEquality && !nodes.some(({ node }) => /\$\d{4}/.test(node["Subplan Name"] ?? ""))
  const subqueries = avoidsLookups ? Subqueries.none : Subqueries.of(root, reach.words)
  const hasUnion = reach.words.has("union") || reach.hidden.size > 0
  const conditions = new Map(
    (isEqualityExact ? [...scans.keys()] : []).map((scan) => [
      scan,
      Joins.conditionOf(scan, scope, subqueries, hasUnion)
    ])
  )
  const isRecorded = (column: Column) => listed.whereOf(scans.get(column.scan) ?? [], column) !== undefined
  const isSecured = ({ relation }: Scan) => secured.includes(relation.oid)
  // Describes each scan's rows by its equalities on columns that triggers record, and drops duplicates, as those of
  // partitions. Join keys may come from the columns of the result in `output`.
  const narrow = (output: ReadonlyArray<string>) =>
    Merged.of(Scans.of(scans, { avoidsLookups, conditions, isRecorded, isSecured, output, scope }, listed, reads))

  const textColumns = [...scans.keys()].flatMap(({ relation }) =>
    Object.entries(relation.columns ?? {}).flatMap(([name, { kind }]) => (kind === "text" ? name : []))
  )
  const storedTime = TimeCasts.castsStoredText(root, new Set(textColumns)) ? TimeCasts.stored : undefined
  const { hasLiteral, ...namedTimes } = NamedTimes.of(catalog, reach, root, explained.areTexts)

  // Unique indexes let the planner remove an outer join, and let a query with a limit count on one partner for each
  // row.
  const constrained = ["left", "right", "full"].some((word) => reach.words.has(word)) ? [...reach.relations] : omitted

  return {
    narrowings: [narrow(output), narrow([])],
    columns: output.length,
    hidden: Array.from(new Set(hidden), (all) => ({ ...all, cause: Causes.ofFunction })),
    omitted: omitted.flatMap((relation) => listed.declarationsOf(relation)[0]?.all ?? []),
    unlisted: [...unlisted],
    definitions: [...new Set([...reach.definitions, ...constrained.map(({ name }) => constraintsOf(keyOf(name)))])],
    time: reach.time ?? storedTime ?? (hasLiteral ? "a text such as 'now'" : undefined),
    namedTimes,
    readsSettings: reach.words.has("current_setting"),
    ignored,
    refusal
  }
}

const wholeScansOf = ({ narrowings: [scans] }: Plan) => scans.filter(({ terms }) => terms === undefined).length

/** Chooses between the plans of a statement and of its rewritten form. The second wins unless it narrows less. */
export const better = (first: Plan, second: Plan): Plan =>
  second.refusal === undefined && wholeScansOf(second) <= wholeScansOf(first) ? second : first
