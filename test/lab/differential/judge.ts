/** Compares a run under faults with the run of the same program on the bare driver. */
import { type Program, type Unit, unitsOf } from "./Program.ts"
import { endOfBody } from "./perform.ts"

/** What the application has seen of a unit. */
export interface Outcome {
  /** The results and errors of its statements. */
  readonly seen: ReadonlyArray<string>
  /** How it has ended, if it has. A drop excuses a disconnection, and pg's timeouts excuse their own errors. */
  readonly end?: "whole" | { readonly error: string; readonly isExcused: boolean }
}

export interface Finding {
  /** The README explains each rule. */
  readonly rule: "rows" | "result" | "failure" | "uncaught" | "starved" | "hang" | "layer" | "laboratory"
  readonly detail: string
}

export interface History {
  /** The units that have begun, by their ids. */
  readonly outcomes: ReadonlyMap<number, Outcome>
  /** The rows of each unit, at the start and at the end. */
  readonly before: ReadonlyMap<number, string>
  readonly after: ReadonlyMap<number, string>
  /** What has ended the run early. */
  readonly failure: Finding | undefined
  readonly troubles: number
  /** The package's log. */
  readonly log: ReadonlyArray<string>
}

const ofUnit = ({ id, step }: Unit, bare: History, tried: History): ReadonlyArray<Finding> => {
  const findings: Array<Finding> = []
  const differs = (rule: Finding["rule"], what: string, expected: unknown, got: unknown) =>
    findings.push({ rule, detail: `unit ${id}, ${what}\n    bare: ${expected}\n    here: ${got}` })
  const { end, seen } = tried.outcomes.get(id) ?? { seen: [] }
  const expected = bare.outcomes.get(id)?.seen ?? []

  const length = end === "whole" ? Math.max(seen.length, expected.length) : seen.length
  const at = Array.from({ length }).findIndex((_, at) => seen[at] !== expected[at])
  if (at !== -1) differs("result", `result ${at + 1}`, expected[at], seen[at])
  if (typeof end === "object" && !end.isExcused) differs("failure", "its end", "no failure", end.error)

  const [untouched, whole, rows] = [tried.before.get(id), bare.after.get(id), tried.after.get(id)]
  const mayHaveCommitted = tried.outcomes.has(id) && (step.kind !== "transaction" || seen.includes(endOfBody))
  const allowed = end === "whole" ? [whole] : mayHaveCommitted ? [whole, untouched] : [untouched]
  // After another result, other rows are no news.
  if (at === -1 && !allowed.includes(rows)) differs("rows", "its final rows", allowed.join(" or "), rows)
  return findings
}

/** The differences in the order of the units, false warnings, and then what has ended the run. */
export const judge = ({ phases }: Program, bare: History, tried: History): ReadonlyArray<Finding> => [
  ...phases.flatMap(unitsOf).flatMap((unit) => ofUnit(unit, bare, tried)),
  ...tried.log.filter((line) => /another database/.test(line)).map((detail): Finding => ({ rule: "layer", detail })),
  ...(tried.failure === undefined ? [] : [tried.failure])
]
