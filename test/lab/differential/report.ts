/** Writes a program and its verdict for a reader. */
import type { Job, Phase, Program, Query, Step, Trouble } from "./Program.ts"
import { abridged } from "./statements.ts"
import type { Verdict } from "./worker.ts"

const indented = (lines: ReadonlyArray<string>) => lines.map((line) => `  ${line}`)

const ofQuery = ({ text, values = [] }: Query) => `${abridged(text)}${values.map((value) => ` [${value}]`).join("")}`

const ofStep = (step: Step): ReadonlyArray<string> => {
  switch (step.kind) {
    case "query":
      return [ofQuery(step)]
    case "transaction": {
      const { begin, end } = step.texts ?? { begin: "(begin)", end: step.commits ? "(commit)" : "(roll back)" }
      return [abridged(begin), ...indented(step.steps.flatMap(ofStep)), abridged(end)]
    }
    case "burst":
      return ["(at once)", ...indented(step.queries.map(ofQuery))]
    case "end":
      return [`(end() during) ${ofQuery(step.query)}`]
    default:
      return [`(${step.kind}) ${step.text}`]
  }
}

const ofJob = ({ on, units }: Job) => {
  const lines = units.flatMap(({ id, step }) =>
    ofStep(step).map((line, at) => `${at === 0 ? id : ""}`.padEnd(4) + line)
  )
  return on === "pool" ? lines : [`on a connection, ${on}`, ...indented(lines)]
}

const ofTrouble = ({ does, millis, of }: Trouble) => `${does} (${of}${millis > 0 ? `, ${millis} ms` : ""})`

const ofFault = (fault: Phase["fault"]): ReadonlyArray<string> => {
  if (fault === undefined) return []
  if (fault.kind === "trap") {
    const { arrives, isAwaited, skip, trouble, word } = fault
    const request = `request ${skip + 1}${word && ` from the first with "${word}"`}`
    return [`${ofTrouble(trouble)} ${arrives ? "after" : "before"} ${request}${isAwaited ? ", then the callers" : ""}`]
  }
  return [
    fault.cause,
    ...fault.writers.flatMap(({ job }) => ["writer", ...indented(ofJob(job))]),
    ...(fault.trouble === undefined ? [] : [`when these have written: ${ofTrouble(fault.trouble)}`]),
    "then the readers",
    ...indented(fault.readers.flatMap(ofJob))
  ]
}

export const titleOf = ({ seed, setting: { driver, hasPgBouncer, setUp } }: Program): string =>
  `seed ${seed} (${driver}, ${setUp}${hasPgBouncer ? ", PgBouncer" : ""})`

/** The first findings, the package's log, and the program with its faults. A log that is cut keeps the findings. */
export const report = (program: Program, { findings, log }: Verdict): string =>
  [
    ...findings.slice(0, 3).map(({ detail, rule }) => `${rule}: ${detail}`),
    ...log.map((line) => `log in ${line}`),
    `${titleOf(program)}: ${JSON.stringify(program.setting)}`,
    ...program.phases.flatMap(({ callers, fault }, at) => [
      `phase ${at + 1}`,
      ...indented([...ofFault(fault), ...callers.flatMap((jobs) => ["caller", ...indented(jobs.flatMap(ofJob))])])
    ])
  ].join("\n")
