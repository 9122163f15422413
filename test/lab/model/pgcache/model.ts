/** The model of `PgCache`. Its programs run in real time, so a seed gives the same setting, but not the same run. */
import { Effect, type Scope } from "effect"
import type { Model, Verdict } from "../Model.ts"
import { fates } from "./fates.ts"
import type { History } from "./History.ts"
import { needlessLoads } from "./needlessLoads.ts"
import { oldValues } from "./oldValues.ts"
import { generate, type Program } from "./Program.ts"
import { run, startServer } from "./run.ts"

const judge = (history: History): Verdict => {
  const { commits, loads, losses, reads, surprises } = history
  const { excusesOfHits, findings } = needlessLoads(history)
  const fromOthers = reads.flatMap(({ by, value }) =>
    value === undefined || loads[value.load]!.read.by === by ? [] : `${by.name} ${value.load}`
  )
  return {
    findings: [
      ...surprises.map((detail) => ({ rule: "a wrong answer", detail })),
      ...oldValues(history),
      ...fates(history),
      ...findings
    ],
    lines: [],
    counts: {
      reads: reads.filter(({ value }) => value !== undefined).length,
      commits: commits.length,
      "lost notes": losses.length,
      loads: loads.length,
      skipped: loads.filter(({ isSkipped }) => isSkipped).length,
      "shared hits": new Set(fromOthers).size
    },
    excusesOfHits
  }
}

export const make: Effect.Effect<Model<Program>, never, Scope.Scope> = Effect.map(startServer, (server) => ({
  generate,
  parse: JSON.parse,
  run: (program: Program) => Effect.runPromise(Effect.map(run(program, server), judge)),
  shrink: async (program: Program) => program
}))
