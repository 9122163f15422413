/** A narrowing in the form that each load fills with its values. It has no nodes of the plan, since entries may hold it. */
import type { Plain } from "../declare/ColumnKinds.ts"
import { noneOf, type Rows, type Table } from "../declare/DeclaredTable.ts"
import { qualified } from "../declare/Quote.ts"
import type * as Narrowing from "../plan/Narrowing.ts"
import type * as Nodes from "../plan/Nodes.ts"
import type { Listed } from "./Listed.ts"

/** Texts of a column's values. It is undefined if any is uncertain, and the scan then counts as a whole. */
export type Texts = ReadonlyArray<string | null> | undefined

/** A column whose values, in the narrowed rows of its scan, lead to another scan. */
export interface Probed {
  readonly scan: Scan
  readonly column: string
}

/** The rows in which a column has one of the `values`, or of those that are `probed`. */
export interface Term {
  readonly column: string
  readonly kind: Plain
  readonly values: ReadonlyArray<Exclude<Narrowing.Value, { readonly _tag: "Probed" }>>
  readonly probed: ReadonlyArray<Probed>
  readonly where: ((texts: ReadonlyArray<string | null>) => Rows) | undefined
}

export interface Scan {
  /** The quoted name of its relation. */
  readonly relation: string
  readonly whole: Rows
  /** Its rows are those that match one of these. Without any, it counts as a whole. */
  readonly terms: ReadonlyArray<Term> | undefined
  /** Whether only a probe can tell its rows. */
  readonly isJoined: boolean
}

/** The texts of each term's `values` in one statement. */
export type Known = ReadonlyMap<Term, Texts>

/** Lists the scans of a plan, each after those that it probes. */
export const of = (
  declared: ReadonlyMap<Nodes.Scan, ReadonlyArray<Table>>,
  narrowing: Narrowing.Narrowing,
  listed: Listed,
  reads: ReadonlyMap<Nodes.Scan, Rows["reads"]>
): ReadonlyArray<Scan> => {
  const made = new Map<Nodes.Scan, Scan>()
  const probedBy = ({ name, scan }: Nodes.Column): ReadonlyArray<Probed> =>
    [made.get(scan) ?? []].flat().map((source) => ({ scan: source, column: name }))
  for (const scan of new Set([...narrowing.keys(), ...declared.keys()])) {
    const tables = declared.get(scan) ?? []
    const terms = narrowing.get(scan)?.map(({ column, values }) => ({
      column: column.name,
      kind: column.kind,
      values: values.filter((value) => value._tag !== "Probed"),
      probed: values.flatMap((value) => (value._tag === "Probed" ? probedBy(value.column) : [])),
      where: listed.whereOf(tables, column)
    }))
    const isJoined = terms?.some(({ probed }) => probed.length > 0) === true
    const relation = qualified(scan.relation.schema, scan.relation.name)
    if (tables[0] !== undefined)
      made.set(scan, { relation, whole: { ...tables[0].all, reads: reads.get(scan) }, terms, isJoined })
  }
  return [...made.values()]
}

/** The rows of a scan, if `textsOf` is certain of each term. */
export const rowsOf = ({ terms, whole }: Scan, textsOf: (term: Term) => Texts): ReadonlyArray<Rows> | undefined => {
  if (terms === undefined) return undefined
  const all: Array<Rows> = []
  for (const term of terms) {
    const texts = textsOf(term)
    if (texts?.length === 0) continue
    const rows = texts && term.where?.(texts)
    if (rows === undefined) return undefined
    all.push({ ...rows, reads: whole.reads })
  }
  // A scan that can match no row still reads its table, whose triggers must work.
  return all.length === 0 ? [noneOf(whole)] : all
}
