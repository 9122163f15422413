/**
 * Builds the SQL of a **key lookup**, which reads the keys that a statement joins by, and parses its answer. A cached
 * result then depends only on those rows of the joined table. It has a **step** for each scan that leads to another.
 * For `todos join users on users.id = author where org = 7 and kind = 'a'`, the one step is roughly `select author,
 * kind = 'a' as passes from todos where org = 7 limit 1001`.
 *
 * Only the equalities that an index serves stand in the `where`, so the limit bounds the rows that a step reads.
 */
import { identifier, literal } from "../declare/Quote.ts"
import type { Equality, Known, Scan, Texts } from "./Scans.ts"
import type { Settings } from "./Statement.ts"

/**
 * A step with more rows than this **overflows**, and does not restrict the rows of the tables that are joined to it.
 */
export const maxRows = 1000

/** A key lookup goes by indexes. With row security off, a policy that would hide rows from it is an error. */
export const settings: Settings = [
  ["enable_seqscan", "off"],
  ["row_security", "off"]
]

export interface Answer {
  /** All texts of an equality, with those that were looked up. */
  readonly textsOf: (equality: Equality) => Texts
  /** The keys of the steps that have overflowed. */
  readonly overflows: ReadonlyArray<string>
}

export interface KeyLookupQuery {
  /** Builds its SQL, which a remembered answer does not need. */
  readonly text: () => string
  readonly read: (answer: string) => Answer
}

export interface Options {
  /** The most rows that a step may read of a scan that the statement reads only up to its `LIMIT`. */
  readonly maxPagedRows: number
  /** Whether the step with this key is known to overflow. */
  readonly overflows: (key: string) => boolean
}

interface Step {
  readonly name: string
  readonly query: string
  /** Stands for the rows that it reads, in any query. */
  readonly key: string
  readonly limit: number
  readonly columns: ReadonlyArray<string>
  /** The equalities by which it finds its rows. */
  readonly indexed: ReadonlyArray<Equality>
}

/** The column of a step that tells whether a row passes its filter. */
const passes = "ghostdb_passes"

const textOf = (steps: ReadonlyArray<Step>): string => {
  const lists = steps.map(({ columns, name }) => {
    const texts = columns.map((column) => `to_jsonb(${identifier(column)}) #>> '{}'`)
    return `(select coalesce(json_agg(case when ${passes} then to_json(array[${texts}]) end), '[]') from ${name})`
  })
  return `with ${steps.map(({ name, query }) => `${name} as materialized (${query})`)} select array_to_json(array[${lists}])`
}

/** There is no query if it has no step: if no value is certain that it could start from, or each would overflow. */
export const make = (scans: ReadonlyArray<Scan>, known: Known, options: Options): KeyLookupQuery | undefined => {
  const wanted = Map.groupBy(
    scans.flatMap(({ equalities }) => equalities.flatMap(({ lookedUp }) => lookedUp)),
    ({ scan }) => scan
  )
  const steps = new Map<Scan, Step>()

  const isUsable = (equality: Equality) =>
    (known.get(equality)?.length ?? Infinity) <= maxRows && equality.lookedUp.every(({ scan }) => steps.has(scan))
  const conditionOf = (equality: Equality): string => {
    const [texts, column] = [known.get(equality) ?? [], identifier(equality.column)]
    // A string without a type takes that of the column, so the index serves.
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
    const [columns, terms] = [[...new Set(wanted.get(scan)?.map(({ column }) => column))], scan.terms]
    if (columns.length === 0 || terms === undefined) continue
    const indexed = terms.map(({ byIndex }) => byIndex.slice(0, [...byIndex.map(isUsable), false].indexOf(false)))
    if (indexed.some((byIndex) => byIndex.length === 0)) continue
    const limit = scan.isPaged ? Math.min(options.maxPagedRows, maxRows) : maxRows
    const rows = `from only ${scan.relation} where ${anyOf(indexed)} limit ${limit + 1}`
    const sources = indexed.flat().flatMap(({ lookedUp }) => lookedUp.map((from) => steps.get(from.scan)?.query))
    const key = [rows, ...sources].join()
    if (options.overflows(key)) continue
    // The values of an earlier step may be incomplete, so they filter nothing.
    const filter = anyOf(terms.map(({ all }) => all.filter((one) => one.lookedUp.length === 0 && isUsable(one))))
    const query = `select ${columns.map(identifier)}, ${filter} as ${passes} ${rows}`
    steps.set(scan, { name: `step_${steps.size}`, query, key, limit, columns, indexed: indexed.flat() })
  }
  if (steps.size === 0) return undefined

  const all = [...steps.values()]
  return {
    text: () => textOf(all),
    read: (answer) => {
      const results: ReadonlyArray<ReadonlyArray<ReadonlyArray<string | null> | null>> = JSON.parse(answer)
      const hasOverflowed = (step: Step) => (results[all.indexOf(step)]?.length ?? Infinity) > step.limit
      const found = new Map<Equality, Texts>()
      const textsOf = (equality: Equality): Texts =>
        found.getOrInsertComputed(equality, () => {
          const own = known.get(equality)
          if (own === undefined) return undefined
          const texts = new Set(own)
          for (const { column, scan } of equality.lookedUp) {
            const step = steps.get(scan)
            if (step === undefined || hasOverflowed(step) || !step.indexed.every(textsOf)) return undefined
            const at = step.columns.indexOf(column)
            for (const row of results[all.indexOf(step)] ?? []) {
              if (row === null) continue
              const text = row[at] ?? null
              if (equality.countsNulls && text === null) return undefined
              if (text !== null) texts.add(text)
            }
          }
          return [...texts]
        })
      return { textsOf, overflows: all.filter(hasOverflowed).map(({ key }) => key) }
    }
  }
}
