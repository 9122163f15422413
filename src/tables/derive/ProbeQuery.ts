/** The one query that reads the values by which a statement's joins go from narrowed rows to further tables. */
import { identifier, literal } from "../declare/Quote.ts"
import type { Known, Probed, Scan, Term, Texts } from "./Scans.ts"
import type { Settings } from "./Statement.ts"

/** If a scan has more rows than this, the tables that are joined to it count as a whole. */
export const maxRows = 1000

/** A probe goes by indexes. With row security off, a policy that would hide rows from it is an error. */
export const settings: Settings = [
  ["enable_seqscan", "off"],
  ["row_security", "off"]
]

export interface ProbeQuery {
  readonly text: string
  /** Gives the texts of each probed column from the query's answer. */
  readonly read: (answer: string) => (probed: Probed) => Texts
}

/** There is no query if no value is certain that it could start from. */
export const make = (scans: ReadonlyArray<Scan>, known: Known): ProbeQuery | undefined => {
  const wanted = Map.groupBy(
    scans.flatMap(({ terms = [] }) => terms.flatMap(({ probed }) => probed)),
    ({ scan }) => scan
  )
  const steps = new Map<Scan, { readonly name: string; readonly query: string; readonly columns: Array<string> }>()

  const conditionOf = (term: Term): string | undefined => {
    const [texts, column] = [known.get(term), identifier(term.column)]
    if (texts === undefined || texts.length > maxRows || !term.probed.every(({ scan }) => steps.has(scan)))
      return undefined
    // A string without a type takes that of the column, so the index serves.
    const members = texts.flatMap((text) => (text === null ? [] : `"${text.toWellFormed().replace(/["\\]/g, "\\$&")}"`))
    const arrays = term.probed.map(
      (from) => `array(select ${identifier(from.column)} from ${steps.get(from.scan)?.name})`
    )
    if (members.length > 0) arrays.push(literal(`{${members}}`))
    const tests = arrays.map((array) => `${column} = any (${array})`)
    return [...tests, texts.includes(null) ? `${column} is null` : "false"].join(" or ")
  }

  for (const scan of scans) {
    const columns = [...new Set(wanted.get(scan)?.map(({ column }) => column))]
    const conditions = columns.length === 0 ? undefined : scan.terms?.map(conditionOf)
    if (conditions === undefined || conditions.includes(undefined)) continue
    const query = `select ${columns.map(identifier)} from only ${scan.relation} where ${conditions.join(" or ")} limit ${maxRows + 1}`
    steps.set(scan, { name: `step_${steps.size}`, query, columns })
  }
  if (steps.size === 0) return undefined

  const all = [...steps.values()]
  const lists = all.map(({ columns, name }) => {
    const texts = columns.map((column) => `to_jsonb(${identifier(column)}) #>> '{}'`)
    return `(select coalesce(json_agg(array[${texts}]), '[]') from ${name})`
  })
  return {
    text: `with ${all.map(({ name, query }) => `${name} as materialized (${query})`)} select array_to_json(array[${lists}])`,
    read: (answer) => {
      const results: ReadonlyArray<ReadonlyArray<ReadonlyArray<string | null>>> = JSON.parse(answer)
      return ({ column, scan }) => {
        const step = steps.get(scan)
        const rows = step && results[all.indexOf(step)]
        if (step === undefined || rows === undefined || rows.length > maxRows) return undefined
        const at = step.columns.indexOf(column)
        return rows.flatMap((row) => row[at] ?? [])
      }
    }
  }
}
