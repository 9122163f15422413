/**
 * Builds the SQL of a **key lookup**, which reads the keys that a statement joins by, and parses its answer. A cached
 * result then depends only on those rows of the joined tables. Each scan that gives such keys becomes a **step**, one
 * CTE. Take todos with `org = 7 and kind = 'a'`, joined to their authors, which are joined to their teams:
 *
 * ```text
 * scan   equalities                         step
 * todos  org = 7, kind = 'a'                select author, kind = 'a' as passes from todos where org = 7 limit 1001
 * users  id is looked up in todos.author    select team, true as passes from users where id = any (…) limit 1001
 * teams  id is looked up in users.team      none, since no scan needs its keys
 * ```
 *
 * A scan's rows match any of its `terms`, and a term is a conjunction of equalities. Only a term's `indexPrefix`, its
 * equalities on the first columns of an index, stands in the `where`, so the limit bounds the rows that a step reads.
 * The rest of the term is the step's filter, which only marks the rows that pass it. `known` has each equality's values
 * that come from the statement, or undefined if their spelling is uncertain, as that of `"007"` is.
 */
import { takeWhile } from "effect/Array"
import { identifier, literal } from "../declare/Quote.ts"
import { type ColumnValues, type Equality, type KnownValues, keyColumnsOf, type Scan } from "./Scans.ts"
import type { Settings } from "./Statement.ts"

/** A step with more rows than this **overflows**. The result then depends on any row that it may be joined to. */
const maxRows = 1000

/** A key lookup must use indexes. With row security off, a policy that would hide rows from it is an error. */
export const settings: Settings = [
  ["enable_seqscan", "off"],
  ["row_security", "off"]
]

export interface Answer {
  /** All values of an equality, including the looked-up ones. It gives undefined if some may be missing. */
  readonly valuesOf: (equality: Equality) => ColumnValues
  /** The fingerprints of the steps that have overflowed. */
  readonly overflows: ReadonlyArray<string>
}

export interface KeyLookupQuery {
  /** Builds the SQL. It is a function, since a caller who has remembered the answer needs no SQL. */
  readonly text: () => string
  readonly read: (answer: string) => Answer
}

export interface Options {
  /** The most rows that a step may read of a scan that the statement reads only up to its `LIMIT`. */
  readonly maxPagedRows: number
  readonly isKnownToOverflow: (fingerprint: string) => boolean
}

interface Step {
  readonly name: string
  readonly query: string
  /** Equal for the steps that read the same rows, also in the lookups of other statements. */
  readonly fingerprint: string
  readonly limit: number
  readonly columns: ReadonlyArray<string>
  /** The equalities in its `where`. */
  readonly indexed: ReadonlyArray<Equality>
}

const passes = "ghostdb_passes"

/**
 * The query for a JSON array with the rows of each step. A row is an array of its columns' texts. A row that fails the
 * filter is null, so that it still counts towards an overflow.
 */
const sqlOf = (steps: ReadonlyArray<Step>): string => {
  const lists = steps.map(({ columns, name }) => {
    const texts = columns.map((column) => `to_jsonb(${identifier(column)}) #>> '{}'`)
    return `(select coalesce(json_agg(case when ${passes} then to_json(array[${texts}]) end), '[]') from ${name})`
  })
  return `with ${steps.map(({ name, query }) => `${name} as materialized (${query})`)} select array_to_json(array[${lists}])`
}

/** Parses the answer of {@link sqlOf} for `all` steps. `steps` has the same ones by their scans. */
const parse = (
  answer: string,
  steps: ReadonlyMap<Scan, Step>,
  all: ReadonlyArray<Step>,
  known: KnownValues
): Answer => {
  const results: ReadonlyArray<ReadonlyArray<ReadonlyArray<string | null> | null>> = JSON.parse(answer)
  const hasOverflowed = (step: Step) => (results[all.indexOf(step)]?.length ?? Infinity) > step.limit
  const found = new Map<Equality, ColumnValues>()
  const valuesOf = (equality: Equality): ColumnValues =>
    found.getOrInsertComputed(equality, () => {
      const knownValues = known.get(equality)
      if (knownValues === undefined) return undefined
      const texts = new Set(knownValues)
      for (const { column, scan } of equality.lookedUp) {
        const step = steps.get(scan)
        // A step's keys are incomplete if it has overflowed, or if the values in its own `where` were incomplete.
        if (step === undefined || hasOverflowed(step) || !step.indexed.every(valuesOf)) return undefined
        const at = step.columns.indexOf(column)
        for (const row of results[all.indexOf(step)] ?? []) {
          if (row === null) continue
          const text = row[at] ?? null
          // As under `NOT IN`, one null makes the result depend on all rows.
          if (equality.nullMatchesAll && text === null) return undefined
          if (text !== null) texts.add(text)
        }
      }
      return [...texts]
    })
  return { valuesOf, overflows: all.filter(hasOverflowed).map(({ fingerprint }) => fingerprint) }
}

/**
 * Each scan must come after those from which it looks keys up. Gives undefined if no step is possible: no value to
 * start from is certain, or each step is known to overflow.
 */
export const make = (scans: ReadonlyArray<Scan>, known: KnownValues, options: Options): KeyLookupQuery | undefined => {
  const keyColumns = keyColumnsOf(scans)
  const steps = new Map<Scan, Step>()

  /** Whether SQL can list an equality's values: the known ones are certain and few, and the others have a step. */
  const isUsable = (equality: Equality) =>
    (known.get(equality)?.length ?? Infinity) <= maxRows && equality.lookedUp.every(({ scan }) => steps.has(scan))
  const conditionOf = (equality: Equality): string => {
    const [texts, column] = [known.get(equality) ?? [], identifier(equality.column)]
    // An array literal without a cast takes the column's type, so that the index can be used.
    const members = texts.flatMap((text) => (text === null ? [] : `"${text.toWellFormed().replace(/["\\]/g, "\\$&")}"`))
    const arrays = equality.lookedUp.map(
      (from) => `array(select ${identifier(from.column)} from ${steps.get(from.scan)?.name} where ${passes})`
    )
    if (members.length > 0) arrays.push(literal(`{${members}}`))
    const tests = arrays.map((array) => `${column} = any (${array})`)
    return `(${[...tests, texts.includes(null) ? `${column} is null` : "false"].join(" or ")})`
  }
  const anyOf = (terms: ReadonlyArray<ReadonlyArray<Equality>>) =>
    terms.map((term) => term.map(conditionOf).join(" and ") || "true").join(" or ")

  for (const scan of scans) {
    const { terms } = scan
    const columns = [...new Set(keyColumns.get(scan)?.map(({ column }) => column))]
    // A scan gets no step if nothing needs its keys, if it reads its whole table, or if a term can use no index.
    if (columns.length === 0 || terms === undefined) continue
    const indexed = terms.map(({ indexPrefix }) => takeWhile(indexPrefix, isUsable))
    if (indexed.some((indexPrefix) => indexPrefix.length === 0)) continue
    const limit = scan.isPaged ? Math.min(options.maxPagedRows, maxRows) : maxRows
    const rows = `from only ${scan.relation} where ${anyOf(indexed)} limit ${limit + 1}`
    const sources = indexed.flat().flatMap(({ lookedUp }) => lookedUp.map((from) => steps.get(from.scan)?.query))
    const fingerprint = [rows, ...sources].join()
    if (options.isKnownToOverflow(fingerprint)) continue
    // The values of an earlier step may be incomplete, so they filter nothing.
    const filter = anyOf(terms.map(({ all }) => all.filter((one) => one.lookedUp.length === 0 && isUsable(one))))
    const query = `select ${columns.map(identifier)}, ${filter} as ${passes} ${rows}`
    steps.set(scan, { name: `step_${steps.size}`, query, fingerprint, limit, columns, indexed: indexed.flat() })
  }
  if (steps.size === 0) return undefined

  const all = [...steps.values()]
  return { text: () => sqlOf(all), read: (answer) => parse(answer, steps, all, known) }
}
