/** The model of `PgCache`. Its programs run in real time, so a seed gives the same setting, but not the same run. */
import { Effect, type Scope } from "effect"
import type { Model, Verdict } from "../Model.js"
import type { History } from "./History.js"
import { needlessLoads } from "./needlessLoads.js"
import { oldValues } from "./oldValues.js"
import { generate, type Program } from "./Program.js"
import { run, startServer } from "./run.js"

const judge = (history: History): Verdict => {
  const { commits, loads, losses, reads, surprises } = history
  const { excusesOfHits, findings } = needlessLoads(history)
  const fromOthers = reads.flatMap(({ by, value }) =>
    value === undefined || loads[value.load]!.read.by === by ? [] : `${by.name} ${value.load}`
  )
  return {
    findings: [...surprises.map((detail) => ({ rule: "a wrong answer", detail })), ...oldValues(history), ...findings],
    lines: [],
    counts: {
      reads: reads.filter(({ value }) => value !== undefined).length,
      commits: commits.length,
      "lost notes": losses.length,
      loads: loads.length,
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
