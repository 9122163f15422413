/** The one query that reads the values by which a statement's joins go from narrowed rows to further tables. */
import { identifier, literal, qualified } from "../declare/Quote.ts"
import type { Narrowing, Term } from "../plan/Narrowing.ts"
import type { Column, Scan } from "../plan/Nodes.ts"
import type { Settings } from "./Statement.ts"
import type { Known, Texts } from "./Values.ts"

/** If a scan has more rows than this, the tables that are joined to it count as a whole. */
export const maxRows = 1000

/** A probe goes by indexes. With row security off, a policy that would hide rows from it is an error. */
export const settings: Settings = [
  ["enable_seqscan", "off"],
  ["row_security", "off"]
]

export interface Probe {
  readonly query: string
  /** The scans whose rows it reads. */
  readonly scans: ReadonlyArray<Scan>
  /** Gives the texts of each probed column from the query's answer. */
  readonly read: (answer: string) => (column: Column) => Texts
}

export const probedBy = ({ values }: Term): ReadonlyArray<Column> =>
  values.flatMap((value) => (value._tag === "Probed" ? [value.column] : []))

/** Makes the probe of a narrowing, unless it needs none. */
export const make = (narrowing: Narrowing, known: Known): Probe | undefined => {
  const wanted = Map.groupBy([...narrowing.values()].flat().flatMap(probedBy), ({ scan }) => scan)
  if (wanted.size === 0) return undefined
  const steps = new Map<Scan, { readonly name: string; readonly query: string; readonly columns: Array<string> }>()

  const conditionOf = (term: Term): string | undefined => {
    const [texts, column] = [known(term), identifier(term.column.name)]
    if (texts === undefined || texts.length > maxRows || !probedBy(term).every(({ scan }) => steps.has(scan)))
      return undefined
    // A string without a type takes that of the column, so the index serves.
    const members = texts.flatMap((text) => (text === null ? [] : `"${text.toWellFormed().replace(/["\\]/g, "\\$&")}"`))
    const arrays = probedBy(term).map(
      ({ name, scan }) => `array(select ${identifier(name)} from ${steps.get(scan)?.name})`
    )
    if (members.length > 0) arrays.push(literal(`{${members}}`))
    const tests = arrays.map((array) => `${column} = any (${array})`)
    return [...tests, texts.includes(null) ? `${column} is null` : "false"].join(" or ")
  }

  for (const [scan, terms] of narrowing) {
    const columns = [...new Set(wanted.get(scan)?.map(({ name }) => name))]
    const conditions = columns.length === 0 ? [undefined] : terms.map(conditionOf)
    if (conditions.includes(undefined)) continue
    const table = qualified(scan.relation.schema, scan.relation.name)
    const query = `select ${columns.map(identifier)} from only ${table} where ${conditions.join(" or ")} limit ${maxRows + 1}`
    steps.set(scan, { name: `step_${steps.size}`, query, columns })
  }
  if (steps.size === 0) return undefined

  const all = [...steps.values()]
  const lists = all.map(({ columns, name }) => {
    const texts = columns.map((column) => `to_jsonb(${identifier(column)}) #>> '{}'`)
    return `(select coalesce(json_agg(array[${texts}]), '[]') from ${name})`
  })
  return {
    query: `with ${all.map(({ name, query }) => `${name} as materialized (${query})`)} select array_to_json(array[${lists}])`,
    scans: [...steps.keys()],
    read: (answer) => {
      const results: ReadonlyArray<ReadonlyArray<ReadonlyArray<string | null>>> = JSON.parse(answer)
      return ({ name, scan }) => {
        const step = steps.get(scan)
        const rows = step && results[all.indexOf(step)]
        if (step === undefined || rows === undefined || rows.length > maxRows) return undefined
        const at = step.columns.indexOf(name)
        return rows.flatMap((row) => row[at] ?? [])
      }
    }
  }
}
