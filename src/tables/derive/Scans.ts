/**
 * A template for the rows that each scan of a plan depends on, such as "the todos where `org` is the first parameter".
 * `of` makes it once for a plan, and `rowsOf` fills it with the values of each run. A scan is **narrowed** if
 * equalities describe its rows, so that a write to other rows leaves the cached result alone. A value may be **looked
 * up**: read from another scan's rows by a further query, the key lookup.
 *
 * The template's `Scan`, `Term` and `Equality` are copies of those in `Nodes` and `Terms` without the plan's nodes,
 * since the cache's entries may hold them. In the resulting `Rows`, `also` has further equalities that they all match,
 * `reads` the columns whose updates count, and `cause` explains their breadth to a user.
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

/** The values, as texts, that a column may have in the rows read. If that is unknown, it is undefined. */
export type ColumnValues = ReadonlyArray<string | null> | undefined

/** The other side of a join: a column whose values a key lookup reads from the narrowed rows of its scan. */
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
  /** Whether the rows with a null match too, and all rows if one of the values is null, as under `NOT IN`. */
  readonly nullMatchesAll: boolean
  /** Gives the rows with some values in this column. It is undefined if the triggers do not record the column. */
  readonly where: ((texts: ReadonlyArray<string | null>) => Rows) | undefined
}

/** The rows that match `all` of some equalities, of which the most selective comes first. */
export interface Term {
  readonly all: ReadonlyArray<Equality>
  /** The equalities on the first columns of the best index, in the order of those columns. */
  readonly indexPrefix: ReadonlyArray<Equality>
}

export interface Scan {
  /** The quoted name of its relation. */
  readonly relation: string
  /** All rows of its table, with the columns that it reads. Their `cause` tells a user why it is not narrowed. */
  readonly whole: Rows
  /** Its rows are those that match one of these terms. If that is undefined, they are the `whole` table. */
  readonly terms: ReadonlyArray<Term> | undefined
  readonly equalities: ReadonlyArray<Equality>
  /** Whether only a key lookup can tell its rows. */
  readonly needsLookup: boolean
  /** Whether an index gives its rows in the order of a `LIMIT`, so that the statement reads only the first ones. */
  readonly isPaged: boolean
}

/** The `values` of each equality in one run of a statement. The looked-up ones are not among them. */
export type KnownValues = ReadonlyMap<Equality, ColumnValues>

/** The columns that a scan reads: all of them, and those that decide which rows a `LIMIT` returns, if fewer. */
export interface Reads {
  readonly columns: Rows["reads"]
  readonly deciding?: Rows["reads"]
}

/**
 * Narrows the scans of a plan, and lists each after those from which it looks keys up. `declared` has the user's
 * declarations of each scan's table, and `listed` knows which columns the tables' triggers record.
 */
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
      equalities.getOrInsertComputed(equality, ({ column, nullMatchesAll, values }) => ({
        column: column.name,
        kind: column.kind,
        values: values.filter((value) => value._tag !== "LookedUp"),
        lookedUp: values.flatMap((value) => (value._tag === "LookedUp" ? lookedUpBy(value.column) : [])),
        nullMatchesAll,
        where: listed.whereOf(declared.get(scan) ?? [], column)
      }))
    const indexPaths = terms?.map(Estimates.indexPathsOf) ?? []
    return {
      relation: qualified(scan.relation.schema, scan.relation.name),
      whole,
      terms: terms?.map((term, at) => ({
        all: term.map(equalityOf),
        indexPrefix: indexPaths[at]?.[0]?.equalities.map(equalityOf) ?? []
      })),
      equalities: [...equalities.values()],
      needsLookup: equalities.keys().some(Terms.isLookedUp),
      isPaged: indexPaths.length === 1 && indexPaths.flat().some(({ order }) => order && Pages.isOrderedBy(scan, order))
    }
  }

  for (const scan of new Set([...narrowing.keys(), ...declared.keys()])) {
    const [[table] = [], terms, condition] = [declared.get(scan), narrowing.get(scan), options.conditions.get(scan)]
    if (table === undefined) continue
    const { columns, deciding } = reads.get(scan) ?? {}
    // Take `select id, body from posts order by score limit 20`. A change of `score` matters in any row, but one of
    // `body` only in the page: the 20 returned rows. So a scan that is not narrowed, or only by a lookup, is split in
    // two: the rows whose `id` is in the result, with all its columns, and all its rows, with the `deciding` ones.
    const maySplit = deciding !== undefined && (terms?.flat().some(Terms.isLookedUp) ?? true)
    const ofPage =
      maySplit && condition
        ? Pages.equalityFromResult(scan, condition, options.output, options.scope, options.isRecorded)
        : undefined
    if (ofPage !== undefined)
      pages.push(make(scan, { ...table.all, reads: columns, cause: Causes.ofValues }, [[ofPage]]))
    // A scan with terms depends on its whole table only in a run whose values are unusable.
    const cause = terms === undefined ? Causes.of(scan, options, narrowing) : Causes.ofValues
    made.set(scan, make(scan, { ...table.all, reads: ofPage === undefined ? columns : deciding, cause }, terms))
  }
  return [...made.values(), ...pages]
}

/** For each scan from which others look keys up, the columns that have those keys. */
export const keyColumnsOf = (scans: ReadonlyArray<Scan>): ReadonlyMap<Scan, ReadonlyArray<LookedUp>> =>
  Map.groupBy(
    scans.flatMap(({ equalities }) => equalities.flatMap(({ lookedUp }) => lookedUp)),
    ({ scan }) => scan
  )

/** The values of the equalities that need no key lookup. All others are unknown. */
export const withoutLookup =
  (known: KnownValues) =>
  (equality: Equality): ColumnValues =>
    equality.lookedUp.length === 0 ? known.get(equality) : undefined

/**
 * Why an equality narrows nothing in this run. The lookup is blamed, unless its own cause is just `ofValues`, unusable
 * values. Such a value may be a null under `NOT IN`, which has a more telling text.
 */
const causeOf = ({ lookedUp, nullMatchesAll }: Equality, whole: Rows, causeOfLookup: string | undefined) => {
  if (lookedUp.length > 0 && causeOfLookup !== Causes.ofValues) return causeOfLookup
  return nullMatchesAll ? Causes.ofNull : whole.cause
}

/**
 * The rows of a scan, by the equalities whose values `valuesOf` knows. If a term has none, they are the whole table.
 * `causeOfLookup` says why a key lookup may have given no values.
 */
export const rowsOf = (
  { terms, whole }: Scan,
  valuesOf: (equality: Equality) => ColumnValues,
  causeOfLookup?: string
): ReadonlyArray<Rows> => {
  if (terms === undefined) return [whole]
  const all: Array<Rows> = []
  for (const term of terms) {
    const matched: Array<Rows> = []
    let [isEmpty, cause]: [boolean, string | undefined] = [false, undefined]
    for (const equality of term.all) {
      const texts = valuesOf(equality)
      isEmpty ||= texts?.length === 0
      const rows = texts && texts.length <= maxWhereValues ? equality.where?.(texts) : undefined
      if (rows !== undefined) matched.push(rows)
      else cause ??= causeOf(equality, whole, causeOfLookup)
    }
    if (isEmpty) continue
    const [main, ...also] = matched
    if (main === undefined) return [{ ...whole, cause }]
    all.push({ ...main, reads: whole.reads, also: also.length > 0 ? also : undefined, cause })
  }
  // A scan that can match no row still reads its table, whose triggers must work.
  return all.length === 0 ? [{ ...noneOf(whole), cause: undefined }] : all
}
