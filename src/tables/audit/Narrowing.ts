/**
 * Decides whether a query's result depends on rows that its load has not named, by running it on the named rows alone.
 * SQL leaves much of a result open, such as which rows a `LIMIT` takes among equals. So a difference counts only if it
 * lasts in whatever order the tables have their rows.
 */
import * as Effect from "effect/Effect"
import { literal } from "../declare/Quote.ts"
import * as Shadows from "./Shadows.ts"

/**
 * Gives the texts of some expressions with the query's parameters, perhaps in a time zone, or undefined if that fails.
 */
export type Evaluate = (
  expressions: ReadonlyArray<string>,
  zone?: string
) => Effect.Effect<ReadonlyArray<string> | undefined>

/** An expression for the number of a query's rows, a blank, and a hash of the set of `row` for each. */
const digest = (query: string, row = "ghostdb_row") =>
  `(select count(*) || ' ' || coalesce(md5(string_agg(hash, '' order by hash)), '')
    from (select md5(${row}) collate "C" as hash from (${query}) as result) as hashes)`

/** A row's words in sorted order, which are the same in whatever order `json_agg` or `array_agg` has met its rows. */
const sortedWords = `array(select word collate "C" from regexp_split_to_table(ghostdb_row, ${literal('[][(){},"\\\\ ]+')}) as word order by 1)::text`

const countOf = (digest: string) => digest.split(" ")[0]

/** In how many further orders of the rows a difference must show. */
const orders = 8

/**
 * Whether the results on the named rows are certainly others than those on all rows. If the latter differ among
 * themselves, as with `random()`, only the number of rows can tell.
 */
const certainlyDiffer = (whole: ReadonlyArray<string>, narrow: ReadonlyArray<string>): boolean => {
  const mark = new Set(whole).size === 1 ? (digest: string) => digest : countOf
  const marks = new Set(whole.map(mark))
  return marks.size === 1 && !narrow.some((digest) => marks.has(mark(digest)))
}

/** The westernmost and the easternmost time zone. A day in any zone lies within their days and this session's. */
const zones = ["Etc/GMT+12", "Etc/GMT-14"]

/**
 * Patterns for the text of an instant, which depends on the session's `DateStyle`. A zone such as `+05:30` has no name.
 * In the outermost zones, the last instant of 9999 has a year of five digits, and the first of the year 1 is BC.
 */
const instants = [
  // The style ISO gives `2020-01-31 21:00:00+01`, and JSON has a `T` instead of the space.
  "\\d{4,}-\\d\\d-\\d\\d[ T][\\d:.]+[+-][\\d:]+",
  // The style SQL gives `01/31/2020 21:00:00 CET`, and German has dots in the date.
  "\\d\\d[/.]\\d\\d[/.]\\d{4,} [\\d:.]+ [\\w:+-]*",
  // The style Postgres gives `Fri Jan 31 21:00:00 2020 CET`, or has the day before the month.
  "\\w{3} \\w{2,3} \\w{2,3} [\\d:.]+ \\d{4,} [\\w:+-]*"
]

/** A row without its instants, whose texts differ between time zones. */
const withoutTimestamps = `regexp_replace(ghostdb_row, ${literal(`(?:${instants.join("|")})(?: BC)?`)}, '', 'g')`

/**
 * Whether a query has the same result in every time zone, apart from its instants. The application's sessions may have
 * another zone than this one, and the load has named the rows that it has found there.
 */
const ignoresZone = Effect.fnUntraced(function* (evaluate: Evaluate, query: string) {
  const thrice = Array.from({ length: 3 }, () => digest(query, withoutTimestamps))
  const results = yield* Effect.forEach([undefined, ...zones], (zone) => evaluate(thrice, zone))
  if (results.includes(undefined)) return false
  const all = results.flatMap((digests) => digests ?? [])
  // If the result varies even in one zone, only the number of rows can tell.
  const varies = results.some((digests) => new Set(digests).size > 1)
  return new Set(varies ? all.map(countOf) : all).size === 1
})

/** Whether the query depends on unnamed rows of `table`. `shadowable` are the tables whose rows can be reordered. */
const dependsOnOthers = Effect.fnUntraced(function* (
  evaluate: Evaluate,
  text: string,
  table: Shadows.Table,
  {
    shadowable,
    seed,
    tables
  }: { shadowable: ReadonlyArray<Shadows.Table>; seed: number; tables: ReadonlyArray<Shadows.Table> }
) {
  const narrowed: ReadonlyArray<Shadows.VisibleRows> =
    Shadows.referrersOf(table, tables).length > 0 ? ["declared", "referred"] : ["declared"]
  const whole: Array<string> = []
  const narrow: Array<string> = []
  for (let order = 0; order <= orders; order++) {
    const isReordered = (other: Shadows.Table) => order > 0 && shadowable.includes(other) && other.name !== table.name
    const seeing = (rows: Shadows.VisibleRows) =>
      Shadows.withRows(text, {
        tables,
        visibleRows: (other) => (other === table ? rows : isReordered(other) ? "all" : undefined),
        seed: order > 0 ? seed * orders + order : undefined
      })
    // The query as it was sent is compared too, in case the rewriting has changed its meaning.
    const controls = [
      seeing("all"),
      ...(order > 0 ? [] : [Shadows.withRows(text, { tables, visibleRows: () => undefined })])
    ]
    const digests = yield* evaluate([...controls, ...narrowed.map(seeing)].map((query) => digest(query, sortedWords)))
    if (digests === undefined) return false
    whole.push(...digests.slice(0, controls.length))
    narrow.push(...digests.slice(controls.length))
    if (!certainlyDiffer(whole, narrow)) return false
  }
  return true
})

/**
 * Gives those of a query's declared `tables` on whose unnamed rows it depends. A query that is right and has a certain
 * result takes one statement. Each `seed` tries other orders.
 */
export const tablesOf = Effect.fnUntraced(function* (
  evaluate: Evaluate,
  text: string,
  tables: ReadonlyArray<Shadows.Table>,
  seed: number
) {
  const compare = (hidden: ReadonlyArray<Shadows.Table>) =>
    evaluate(
      [[], hidden].map((some) =>
        digest(
          Shadows.withRows(text, { tables, visibleRows: (table) => (some.includes(table) ? "declared" : undefined) })
        )
      )
    )
  const narrowed = tables.filter(({ where }) => where !== undefined)
  if (narrowed.length === 0) return []
  const first = yield* compare(narrowed)
  const hasDuplicateNames = new Set(narrowed.map(({ name }) => name)).size < narrowed.length
  if (first !== undefined && first[0] === first[1] && !hasDuplicateNames) return []
  // A table cannot be hidden if the query groups by its primary key, or reads its system columns.
  const [shadowable, suspects]: [Array<Shadows.Table>, Array<Shadows.Table>] = [[], []]
  for (const table of tables) {
    const alone = tables.length === 1 ? first : yield* compare([table])
    if (alone === undefined) continue
    shadowable.push(table)
    if (table.where !== undefined && alone[0] !== alone[1]) suspects.push(table)
  }
  if (
    suspects.length === 0 ||
    !(yield* ignoresZone(evaluate, Shadows.withRows(text, { tables, visibleRows: () => undefined })))
  )
    return []
  return yield* Effect.filter(suspects, (table) => dependsOnOthers(evaluate, text, table, { shadowable, seed, tables }))
})
