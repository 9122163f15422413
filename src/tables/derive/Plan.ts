/** What is kept of a statement's plan: how each of its scans is narrowed, and what else it depends on. */
import type { Catalog } from "../catalog/Catalog.ts"
import type { Reach } from "../catalog/Reach.ts"
import type { Relation } from "../catalog/Relations.ts"
import type { Plain } from "../declare/ColumnKinds.ts"
import type { Rows } from "../declare/DeclaredTable.ts"
import * as Narrowing from "../plan/Narrowing.ts"
import { type Node, pathsOf, type Scan } from "../plan/Nodes.ts"
import * as UsedColumns from "../plan/UsedColumns.ts"
import * as Refusal from "../Refusal.ts"
import { keyOf } from "../text/Words.ts"
import type { Listed } from "./Listed.ts"

export interface Plan {
  /** The scans of listed tables, each with all rows of its table. */
  readonly scans: ReadonlyMap<Scan, Rows>
  /** The narrowing that may take values from the result, and the one that does without. */
  readonly narrowings: readonly [Narrowing.Narrowing, Narrowing.Narrowing]
  /** How many columns the result has at most. */
  readonly columns: number
  /** The listed tables that it may read apart from its scans. */
  readonly hidden: ReadonlyArray<Rows>
  readonly unlisted: ReadonlyArray<string>
  /** The words that name its relations and functions. */
  readonly definitions: ReadonlyArray<string>
  readonly time: string | undefined
  readonly ignored: string | undefined
  readonly refusal: Refusal.Refusal | undefined
  /** False once PostgreSQL has refused its probe, as for a table that the role may read only through a view. */
  mayProbe: boolean
}

/** What PostgreSQL has said of a statement. */
export interface Explained {
  readonly root: Node
  /** The kinds of its placeholders. */
  readonly kinds: ReadonlyArray<Plain | null>
  /** The oids of the tables whose policies apply to its role. */
  readonly secured: ReadonlyArray<number>
}

/** The plan of a statement of which nothing is known. */
export const refused = (refusal: Refusal.Refusal): Plan => ({
  scans: new Map(),
  narrowings: [new Map(), new Map()],
  columns: 0,
  hidden: [],
  unlisted: [],
  definitions: [],
  time: undefined,
  ignored: undefined,
  refusal,
  mayProbe: false
})

const untracked: Readonly<Record<string, string>> = { m: "materialized view", f: "foreign table", S: "sequence" }

const refusalOfNode = ({ "Node Type": type, "Relation Name": name }: Node): Refusal.Refusal | undefined => {
  if (type === "ModifyTable") return Refusal.make("writes")
  if (type === "LockRows") return Refusal.make("locks")
  if (type === "Foreign Scan") return Refusal.make("untracked", `the foreign table ${name ?? "of a join"}`)
  return type === "Custom Scan" ? Refusal.make("untracked", "rows by the scan of an extension") : undefined
}

export const make = (catalog: Catalog, listed: Listed, reach: Reach, { kinds, root, secured }: Explained): Plan => {
  const nodes = pathsOf(root)
  let refusal = nodes.map(({ node }) => refusalOfNode(node)).find(Boolean) ?? reach.refusal
  const unlisted = new Set<string>()
  /** All rows of the listed table to which a relation belongs. */
  const allOf = (relation: Relation | undefined, name: string): Rows | undefined => {
    const [table] = relation === undefined ? [] : listed.declarationsOf(relation)
    const kind = untracked[relation?.kind ?? ""]
    if (kind !== undefined) refusal ??= Refusal.make("untracked", `the ${kind} ${name}`)
    else if (name.startsWith("pg_temp")) refusal ??= Refusal.make("untracked", `the temporary table ${name}`)
    else if (table === undefined) refusal ??= Refusal.make("unlisted", name)
    if (table === undefined) unlisted.add(name)
    return table?.all
  }

  const scans = new Map<Scan, Rows>()
  for (const { node, path } of nodes) {
    const { "Relation Name": name, Schema: schema = "" } = node
    if (name === undefined) continue
    const relation = catalog.find(schema, name)
    const all = allOf(relation, `${schema}.${name}`)
    if (relation !== undefined && all !== undefined) scans.set({ node, path, relation }, all)
  }
  const hiddenRelations = [...reach.hidden].flatMap((relation) => catalog.familyOf(relation))
  const hidden = hiddenRelations.flatMap((relation) => allOf(relation, `${relation.schema}.${relation.name}`) ?? [])

  // An alias with a list of columns renames them, and the plan has the new names. It may add a number to the alias.
  const isRenamed = ({ node: { Alias = "" } }: Scan) =>
    [Alias, Alias.replace(/_\d+$/, "")].some((alias) => reach.calls.has(keyOf(alias)))
  const byAlias = new Map(Array.from(scans.keys(), (scan) => [scan.node.Alias, isRenamed(scan) ? undefined : scan]))
  // A plan shows neither an operator's schema nor a collation, and its own values must not pass for placeholders.
  const isEqualityExact =
    !catalog.answer.hasOwnEquality &&
    !(catalog.answer.hasLooseCollation && reach.words.has("collate")) &&
    !nodes.some(({ node }) => /\$\d{4}/.test(node["Subplan Name"] ?? ""))
  const narrow = (output: ReadonlyArray<string>) =>
    Narrowing.of({
      scans: isEqualityExact ? [...scans.keys()] : [],
      scope: { scanOf: (alias) => byAlias.get(alias), kinds },
      hasUnion: reach.words.has("union") || reach.hidden.size > 0,
      output,
      isNoted: (column) => listed.whereOf(column) !== undefined,
      isSecured: ({ relation }) => secured.includes(relation.oid)
    })

  /** One of a relation's ignored columns that passes a test. An update that leaves no note changes `xmin` too. */
  const ignoredOf = (relation: Relation, isRead: (column: string) => boolean) => {
    const lists = listed.declarationsOf(relation).map(({ ignoredColumns }) => ignoredColumns)
    const hasVersion = lists.some((list) => list !== undefined) && reach.words.has("xmin")
    const column = hasVersion ? "xmin" : lists.flatMap((list) => list ?? []).find(isRead)
    return column === undefined ? [] : [`${relation.name}.${column}`]
  }
  let uses: ReturnType<typeof UsedColumns.make> | undefined
  const isUsed = (scan: Scan, column: string) => {
    uses ??= UsedColumns.make(root, reach.words)
    return isRenamed(scan) || uses(scan, column)
  }
  const [ignored] = [
    ...[...scans.keys()].flatMap((scan) => ignoredOf(scan.relation, (column) => isUsed(scan, column))),
    ...hiddenRelations.flatMap((relation) => ignoredOf(relation, () => true))
  ]

  return {
    scans,
    narrowings: [narrow(root.Output ?? []), narrow([])],
    columns: root.Output?.length ?? 0,
    hidden: [...new Set(hidden)],
    unlisted: [...unlisted],
    definitions: [...reach.definitions],
    time: reach.time,
    ignored,
    refusal,
    mayProbe: true
  }
}
