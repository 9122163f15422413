/** The model of the outbox, with its PostgreSQL. */
import { Effect, type Scope } from "effect"
import type { Choices } from "../generate/setting.ts"
import type { Model } from "../Model.ts"
import { generate } from "./generate.ts"
import { excusesOfHits, judge } from "./judges/reference.ts"
import type { Program } from "./Program.ts"
import { type Equipment, run } from "./run.ts"
import * as Server from "./Server.ts"
import { shrink } from "./shrink.ts"

export const make = (
  servers: ReadonlyArray<Program["server"]["kind"]>,
  released: Choices["released"],
  equipment: Omit<Equipment, "postgres">
): Effect.Effect<Model<Program>, never, Scope.Scope> =>
  Effect.map(Server.start, (postgres) => ({
    generate: (seed) => generate(seed, servers, released),
    parse: (line) => JSON.parse(line),
    run: async (program, isTraced) => {
      const history = await run(program, { ...equipment, postgres }, isTraced).catch((cause) => {
        throw new Error(`the run has failed for ${JSON.stringify(program)}`, { cause })
      })
      const { commits, lines, loads, reads } = history
      const counts = { reads: reads.length, loads: loads.length, commits: commits.length }
      return { findings: judge(history), lines, counts, excusesOfHits: () => excusesOfHits(history) }
    },
    shrink
  }))
