/** `npm run lab -- differential`: tries seeds, and reports those on which hook and layer differ. The README has the options. */
import process from "node:process"
import { parseArgs } from "node:util"
import { Effect } from "effect"
import { generate } from "./generate.ts"
import * as Laboratory from "./Laboratory.ts"
import { drivers, type Program, setUps } from "./Program.ts"
import { report, titleOf } from "./report.ts"

const { values: flags } = parseArgs({
  options: {
    from: { type: "string", default: "1" },
    seeds: { type: "string", default: "210" },
    driver: { type: "string" },
    "set-up": { type: "string" },
    pgbouncer: { type: "string" },
    against: { type: "string" },
    jobs: { type: "string", default: "6" },
    patience: { type: "string", default: "60" },
    reports: { type: "string", default: "1" }
  }
})

const refuse = (problem: string): never => {
  console.error(problem)
  process.exit(2)
}

const numberOf = (name: "from" | "seeds" | "jobs" | "patience" | "reports") =>
  /^\d+$/.test(flags[name]) ? Number(flags[name]) : refuse(`--${name} takes a whole number`)

/** Whether a filter lets a word pass. */
const passes = (name: "driver" | "set-up" | "pgbouncer", words: ReadonlyArray<string>, word: string) => {
  const chosen = flags[name]?.split(",") ?? words
  return chosen.every((one) => words.includes(one))
    ? chosen.includes(word)
    : refuse(`--${name} takes ${words.join(", ")}`)
}

const programs = Array.from({ length: numberOf("seeds") }, (_, at) => generate(numberOf("from") + at)).filter(
  ({ setting: { driver, hasPgBouncer, setUp } }) =>
    passes("driver", drivers, driver) &&
    passes("set-up", setUps, setUp) &&
    passes("pgbouncer", ["yes", "no"], hasPgBouncer ? "yes" : "no")
)
if (programs.length === 0) refuse("None of these seeds passes the filters.")
if (!Laboratory.isInstalled) refuse("This laboratory needs PostgreSQL, PgBouncer and Redis.")

const began = performance.now()
const total = { whole: 0, cut: 0, troubles: 0, failed: 0 }
const broken = new Map<string, number>()

const tryOne = (program: Program) =>
  Effect.map(Laboratory.attempt(program.seed), (verdict) => {
    for (const name of ["whole", "cut", "troubles"] as const) total[name] += verdict[name]
    const [first] = verdict.findings
    if (first === undefined) return
    broken.set(first.rule, (broken.get(first.rule) ?? 0) + 1)
    const isReported = ++total.failed <= numberOf("reports")
    console.log(isReported ? `${report(program, verdict)}\n` : `${titleOf(program)}: ${first.rule}: ${first.detail}`)
  })

await Effect.forEach(programs, tryOne, { concurrency: numberOf("jobs") }).pipe(
  Effect.provide(Laboratory.layer({ against: flags.against, patience: numberOf("patience") })),
  Effect.runPromise
)

const seconds = Math.round((performance.now() - began) / 1000)
const rules = [...broken].map(([rule, count]) => `${rule} (${count})`).join(", ") || "no finding"
console.log(
  `${programs.length} programs, ${total.troubles} faults, ${total.whole} whole units, ${total.cut} cut short, ${seconds} s: ${rules}`
)
process.exitCode = total.failed === 0 ? 0 : 1
