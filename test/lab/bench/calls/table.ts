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

/** One process of a row. */
interface Contender {
  readonly column: string
  /** The compiled `caller.ts`. */
  readonly file: string
  readonly library: Library
  readonly nodeArgs?: ReadonlyArray<string>
}

/** Measures one generation of a row's processes, on a server of their own. */
const generation = Effect.fnUntraced(function* (
  row: Row,
  contenders: Arr.NonEmptyReadonlyArray<Contender>,
  { millis, rounds, warmUpMillis }: Options
) {
  const args = [rows.indexOf(row), yield* Servers.redis, warmUpMillis * warmUpFactor(row)].map(String)
  const running = yield* Effect.forEach(contenders, ({ column, file, library, nodeArgs }) =>
    Effect.map(script(file, [library, ...args], nodeArgs), (process) => ({
      column,
      process,
      micros: Arr.empty<number>()
    }))
  )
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

/** The rounds of all generations, for each contender. */
const measure = (row: Row, contenders: Arr.NonEmptyReadonlyArray<Contender>, options: Options) =>
  Effect.map(Effect.replicateEffect(generation(row, contenders, options), options.generations), (generations) =>
    generations.reduce((all, next) =>
      Arr.zipWith(all, next, (one, { micros }) => ({ ...one, micros: [...one.micros, ...micros] }))
    )
  )

const shown = (value: number) =>
  value >= 100 ? Math.round(value).toLocaleString("en-US") : value.toFixed(value >= 10 ? 0 : value >= 2 ? 1 : 2)

const ratioOf = (own: ReadonlyArray<number>, other: ReadonlyArray<number>) =>
  shown(median(Arr.zipWith(own, other, (a, b) => a / b)))

/** What a reader needs to know above the table. The page's section on the method has the rest. */
export const legend =
  "The columns with ÷ divide this package's CPU time by another library's, so below 1 means that this package is faster. " +
  "If that library needs a different number of round trips, the number is in parentheses."

/** The table, in Markdown. */
export const make = Effect.fnUntraced(function* (options: Options) {
  const { against, caller: file } = options
  const ofOther: ReadonlyArray<Contender> =
    against === undefined ? [] : [{ column: otherCheckout, file: against, library: "effect-ghostdb" }]
  const columns = [...others, "forSchema", ...ofOther.map(({ column }) => column)]
  const lines = [["call", "round trips", "CPU µs", ...columns.map((column) => `÷ ${column}`)]]
  const of = (library: Library): Contender => ({ column: library, file, library })
  for (const row of rows) {
    const beside = [...(row.call === "limit" ? [] : ["forSchema" as const]), ...row.beside].map(of)
    const [own, ...results] = yield* measure(row, [of("effect-ghostdb"), ...beside, ...ofOther], options)
    const compared = columns.map((name) => {
      const other = results.find(({ column }) => column === name)
      if (other === undefined) return ""
      const ratio = ratioOf(own.micros, other.micros)
      return other.trips === own.trips ? ratio : `${ratio} (${other.trips} trips)`
    })
    lines.push([row.label, String(own.trips), shown(median(own.micros)), ...compared])
  }
  return table(lines)
})

/** A table of the plain hits: their CPU time with Effect 4's schema compiler, divided by that without. */
export const ofCompiler = Effect.fnUntraced(function* (options: Options) {
  const without: Contender = { column: "without", file: options.caller, library: "effect-ghostdb" }
  const nodeArgs = ["--import", import.meta.resolve("effect4/schema/SchemaJITCompiler/enable")]
  const lines = [["call", "with the compiler ÷ without"]]
  for (const row of rows) {
    if ((row.call !== "hit" && row.call !== "near") || row.hasTags || row.hasKeyTag || row.sharesValues) continue
    const [compiled, plain] = yield* measure(row, [{ ...without, column: "with", nodeArgs }, without], options)
    lines.push([row.label, ratioOf(compiled.micros, plain!.micros)])
  }
  return table(lines)
})
