/** Measures the calls that applications make, beside other libraries, and makes the guide's table of them. */
import { Array as Arr, Effect } from "effect"
import { type Script, script } from "../processes.js"
import { median, table } from "../report.js"
import * as Servers from "../servers.js"
import { type Library, others, type Row, rows } from "./rows.js"

export interface Options {
  /** The compiled `caller.ts`. */
  readonly caller: string
  /** The same for another checkout, which then gets a column. */
  readonly against: string | undefined
  /** Each row gets new processes this often, because V8 makes one in several a quarter slower than the others. */
  readonly generations: number
  readonly rounds: number
  /** The CPU time of a round, and that of a warm-up, in milliseconds. */
  readonly millis: number
  readonly warmUpMillis: number
}

/** A miss runs much more code than a hit, which V8 takes longer to optimize. */
const warmUpFactor = ({ call }: Row) => (call === "miss" ? 3 : 1)

const otherCheckout = "the other checkout"

const ask = (from: Script, message: number | "trips") => Effect.map(from.ask(message), Number)

/** Measures one row on a server of its own. The result of this package comes first. */
const measure = Effect.fnUntraced(function* (row: Row, { against, caller, millis, rounds, warmUpMillis }: Options) {
  const args = [rows.indexOf(row), yield* Servers.redis, warmUpMillis * warmUpFactor(row)].map(String)
  const libraries: ReadonlyArray<Library> = [
    "effect-ghostdb",
    ...(row.call === "limit" ? [] : ["forSchema" as const]),
    ...row.beside
  ]
  const start = (column: string, file: string, library: Library) =>
    Effect.map(script(file, [library, ...args]), (process) => ({ column, process, micros: Arr.empty<number>() }))
  const running = yield* Effect.forEach(libraries, (library) => start(library, caller, library))
  if (against !== undefined) running.push(yield* start(otherCheckout, against, "effect-ghostdb"))
  yield* Effect.forEach(running, ({ process }) => process.receive)
  for (let round = 0; round < rounds; round++) {
    // The order alternates, so that no library always runs after the same other one.
    for (const { micros, process } of round % 2 === 0 ? running : Arr.reverse(running)) {
      micros.push(yield* ask(process, millis))
    }
  }
  return yield* Effect.forEach(running, ({ column, micros, process }) =>
    Effect.map(ask(process, "trips"), (trips) => ({ column, micros, trips }))
  )
}, Effect.scoped)

const shown = (value: number) =>
  value >= 100 ? Math.round(value).toLocaleString("en-US") : value.toFixed(value >= 10 ? 0 : value >= 2 ? 1 : 2)

/** What a reader needs to know above the table. */
export const legend = [
  "The table has the CPU time of a call in your process (`npm run bench`). The columns with ÷ divide that time by another library's, so below 1 means that this package is faster.",
  "A record has 1 KB and 15 fields, and a list has 100 records. Only this package validates the values against a schema.",
  "Calls that reach the server run 64 at a time.",
  "The column for Effect compares near-cache hits with Effect's `Cache`, and the rate limit with Effect's Redis store.",
  'The store is a `GhostDB.store`, and the last column compares it with a `forSchema` store that sets only `expiry: "exact"`.',
  "If another library needs a different number of round trips, that number is in parentheses."
].join(" ")

/** The table, in Markdown. */
export const make = Effect.fnUntraced(function* (options: Options) {
  const columns = [...others, "forSchema", ...(options.against === undefined ? [] : [otherCheckout])]
  const lines = [["call", "round trips", "CPU µs", ...columns.map((column) => `÷ ${column}`)]]
  for (const row of rows) {
    const [own, ...results] = (yield* Effect.replicateEffect(measure(row, options), options.generations)).reduce(
      (all, next) => Arr.zipWith(all, next, (one, { micros }) => ({ ...one, micros: [...one.micros, ...micros] }))
    )
    const compared = columns.map((name) => {
      const other = results.find(({ column }) => column === name)
      if (other === undefined) return ""
      const ratio = shown(median(Arr.zipWith(own!.micros, other.micros, (a, b) => a / b)))
      return other.trips === own!.trips ? ratio : `${ratio} (${other.trips} trips)`
    })
    lines.push([row.label, String(own!.trips), shown(median(own!.micros)), ...compared])
  }
  return table(lines)
})
