/** The process of one seed. It runs the program twice, and prints its verdict as a last line of JSON. */
import process from "node:process"
import { generate } from "./generate.ts"
import { type Finding, judge } from "./judge.ts"
import { type Place, run } from "./run.ts"
import * as subject from "./subject.ts"

export interface Order extends Place {
  readonly seed: number
  /** Whether the second run is on the bare driver too. */
  readonly isControl: boolean
}

export interface Verdict {
  readonly findings: ReadonlyArray<Finding>
  /** How many units were compared in full, and how many a fault has cut short. */
  readonly whole: number
  readonly cut: number
  readonly troubles: number
  readonly log: ReadonlyArray<string>
}

const verdictOf = async (order: Order): Promise<Verdict> => {
  const program = generate(order.seed)
  // The first run is the standard for every unit, so nothing in it may be cut short.
  const calm = { ...program, setting: { ...program.setting, queryTimeout: 0, connectTimeout: 0, latency: 0 } }
  const bare = await run(calm, order, { hasFaults: false })
  const broken = [...bare.outcomes].find(([, { end }]) => end !== "whole")
  if (bare.failure ?? broken) throw new Error(`the bare run has failed: ${JSON.stringify(bare.failure ?? broken)}`)

  const tried = await run(program, order, { hasFaults: true, subject: order.isControl ? undefined : subject })
  const whole = [...tried.outcomes.values()].filter(({ end }) => end === "whole").length
  const { log, outcomes, troubles } = tried
  return { findings: judge(program, bare, tried), whole, cut: outcomes.size - whole, troubles, log }
}

// A run catches what would end the process, and leaves its wires open. So the process ends itself, also with its parent.
process.stdin.on("end", () => process.exit(1)).resume()
verdictOf(JSON.parse(process.argv[2] ?? "")).then(
  (verdict) => process.stdout.write(`\n${JSON.stringify(verdict)}`, () => process.exit(0)),
  (error) => process.stderr.write(`${error.stack}`, () => process.exit(1))
)
