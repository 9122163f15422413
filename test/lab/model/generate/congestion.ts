/** Draws a congestion of one client's link, in which its stores shed reads while their writes go on. */
import type { Program, Trouble } from "../Program.ts"
import { type Draw, maybe } from "./draws.ts"

/** Only the seeds from this one on have a congestion. */
export const firstCongestedSeed = 3_000_001

/** The program is put off by so long, so that a queue can have grown before its first step. */
const headStart = 2000

export const withCongestion = (random: Draw, program: Program): Program => {
  const putOff = <A extends { readonly at: number }>(one: A): A => ({ ...one, at: one.at + headStart })
  const steps = program.steps.map(putOff)
  const { at, client } = random.pick(steps)
  const congestion: Trouble = {
    at: at - random.int(900, 1800),
    is: "congestion",
    client,
    lasts: random.pick([2000, 3000]),
    ...maybe(random, 0.5, () => ({ node: random.int(0, 2) }))
  }
  return { ...program, steps, troubles: [...program.troubles.map(putOff), congestion] }
}
