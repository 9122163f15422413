/**
 * A template for the rows that each scan of a plan depends on, such as "the todos where `org` is the first parameter".
 * `of` makes it once for a plan, and `rowsOf` fills it with the values of each run. A value may be **looked up**: read
 * from another scan's rows by a further query, the key lookup. A scan is **narrowed** if equalities describe its rows,
 * so that a write to other rows leaves the cached result alone. A **page** is the rows under a `LIMIT`. The template
 * has no nodes of the plan, since the cache's entries may hold it.
 */
import type { Plain } from "../declare/ColumnKinds.ts"
import { maxWhereValues, noneOf, type Rows, type Table } from "../declare/DeclaredTable.ts"
import { qualified } from "../declare/Quote.ts"
import * as Causes from "../plan/Causes.ts"
import * as Estimates from "../plan/Estimates.ts"
import * as Narrowing from "../plan/Narrowing.ts"
import type * as Nodes from "../plan/Nodes.ts"
import * as Pages from "../plan/Pages.ts"
import * as Terms from "../plan/Terms.ts"
import type { Listed } from "./Listed.ts"

/** Texts of a column's values. It is undefined if any is uncertain, and the column then narrows nothing. */
export type Texts = ReadonlyArray<string | null> | undefined

/** A column whose values, in the narrowed rows of its scan, lead to another scan. */
export interface LookedUp {
  readonly scan: Scan
  readonly column: string
}

/** The rows in which a column has one of the `values`, or of those that are `lookedUp`. */
export interface Equality {
  readonly column: string
  readonly kind: Plain
  readonly values: ReadonlyArray<Exclude<Terms.Value, { readonly _tag: "LookedUp" }>>
  readonly lookedUp: ReadonlyArray<LookedUp>
  readonly countsNulls: boolean
  readonly where: ((texts: ReadonlyArray<string | null>) => Rows) | undefined
}

/** The rows that match `all` of some equalities, of which the most selective comes first. */
export interface Term {
  readonly all: ReadonlyArray<Equality>
  /** Those by which an index finds the rows, in the order of its columns. */
  readonly byIndex: ReadonlyArray<Equality>
}

export interface Scan {
  /** The quoted name of its relation. */
  readonly relation: string
  readonly whole: Rows
  /** Its rows are those that match one of these. Without any, it counts as a whole. */
  readonly terms: ReadonlyArray<Term> | undefined
  /** Those of all its terms. */
  readonly equalities: ReadonlyArray<Equality>
  /** Whether only a key lookup can tell its rows. */
  readonly isJoined: boolean
  /** Whether an index gives its rows in the order of a page, so that the statement reads only the first ones. */
  readonly isPaged: boolean
}

/** The texts of each equality's `values` in one statement. */
export type Known = ReadonlyMap<Equality, Texts>

/** The columns that a scan reads: all of them, and those that decide which rows are on its page, if they are fewer. */
export interface Reads {
  readonly all: Rows["reads"]
  readonly deciding?: Rows["reads"]
}

/** Narrows the scans of a plan, and lists each after those from which it looks keys up. */
export const of = (
  declared: ReadonlyMap<Nodes.Scan, ReadonlyArray<Table>>,
  options: Narrowing.Options,
  listed: Listed,
  reads: ReadonlyMap<Nodes.Scan, Reads>
): ReadonlyArray<Scan> => {
  const narrowing = Narrowing.of(options)
  const made = new Map<Nodes.Scan, Scan>()
  const pages: Array<Scan> = []
  const lookedUpBy = ({ name, scan }: Nodes.Column): ReadonlyArray<LookedUp> =>
    [made.get(scan) ?? []].flat().map((source) => ({ scan: source, column: name }))

  const make = (scan: Nodes.Scan, whole: Rows, terms: ReadonlyArray<Terms.Term> | undefined): Scan => {
    const equalities = new Map<Terms.Equality, Equality>()
    const equalityOf = (equality: Terms.Equality) =>
      equalities.getOrInsertComputed(equality, ({ column, countsNulls, values }) => ({
        column: column.name,
        kind: column.kind,
        values: values.filter((value) => value._tag !== "LookedUp"),
        lookedUp: values.flatMap((value) => (value._tag === "LookedUp" ? lookedUpBy(value.column) : [])),
        countsNulls,
        where: listed.whereOf(declared.get(scan) ?? [], column)
      }))
    const indexPaths = terms?.map(Estimates.indexPathsOf) ?? []
    return {
      relation: qualified(scan.relation.schema, scan.relation.name),
      whole,
      terms: terms?.map((term, at) => ({
        all: term.map(equalityOf),
        byIndex: indexPaths[at]?.[0]?.equalities.map(equalityOf) ?? []
      })),
      equalities: [...equalities.values()],
      isJoined: equalities.keys().some(Terms.isLookedUp),
      isPaged: indexPaths.length === 1 && indexPaths.flat().some(({ order }) => order && Pages.isOrderedBy(scan, order))
    }
  }

  for (const scan of new Set([...narrowing.keys(), ...declared.keys()])) {
    const [[table] = [], terms, condition] = [declared.get(scan), narrowing.get(scan), options.conditions.get(scan)]
    if (table === undefined) continue
    const { all, deciding } = reads.get(scan) ?? {}
    // A column that is only returned matters only in the page's own rows, which the result names without a key lookup.
    const isWide = deciding !== undefined && (terms?.flat().some(Terms.isLookedUp) ?? true)
    const shown =
      isWide && condition
        ? Pages.shownOf(scan, condition, options.output, options.scope, options.isRecorded)
        : undefined
    if (shown !== undefined) pages.push(make(scan, { ...table.all, reads: all, cause: Causes.ofValues }, [[shown]]))
    const cause = terms === undefined ? Causes.of(scan, options, narrowing) : Causes.ofValues
    made.set(scan, make(scan, { ...table.all, reads: shown === undefined ? all : deciding, cause }, terms))
  }
  return [...made.values(), ...pages]
}

/** The texts of the equalities that need no key lookup. */
export const withoutLookup =
  (known: Known) =>
  (equality: Equality): Texts =>
    equality.lookedUp.length === 0 ? known.get(equality) : undefined

/**
 * The rows of a scan, by the equalities of which `textsOf` is certain. If a term has none, they are the whole table.
 * `cause` says why a key lookup has given no values.
 */
export const rowsOf = (
  { terms, whole }: Scan,
  textsOf: (equality: Equality) => Texts,
  cause?: string
): ReadonlyArray<Rows> => {
  if (terms === undefined) return [whole]
  const all: Array<Rows> = []
  for (const term of terms) {
    const matched: Array<Rows> = []
    let [isEmpty, widened]: [boolean, string | undefined] = [false, undefined]
    for (const equality of term.all) {
      const texts = textsOf(equality)
      isEmpty ||= texts?.length === 0
      const rows = texts && texts.length <= maxWhereValues ? equality.where?.(texts) : undefined
      if (rows !== undefined) matched.push(rows)
      else
        widened ??=
          equality.lookedUp.length > 0 && cause !== Causes.ofValues
            ? cause
            : equality.countsNulls
              ? Causes.ofNull
              : whole.cause
    }
    if (isEmpty) continue
    const [main, ...also] = matched
    if (main === undefined) return [{ ...whole, cause: widened }]
    all.push({ ...main, reads: whole.reads, also: also.length > 0 ? also : undefined, cause: widened })
  }
  // A scan that can match no row still reads its table, whose triggers must work.
  return all.length === 0 ? [{ ...noneOf(whole), cause: undefined }] : all
}
