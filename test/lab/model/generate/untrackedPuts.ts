/** Draws puts in untracked transactions, which commit or roll back, and reads beside them. */
import { type Program, type Step, untrackedEnds } from "../Program.ts"
import type { Draw } from "./draws.ts"

/** Adds such puts and reads among a program's steps, and ends it with one put of each kind that nothing disturbs. */
export const withUntrackedPuts = ({ int, pick }: Draw, program: Program): Program => {
  const step = (at: number, more: object): Step => ({
    at,
    client: int(0, program.clients.length - 1),
    actions: [{ do: "untrackedPut", takes: int(1, 60), ...more }]
  })
  const end = Math.max(...program.steps.map(({ at }) => at)) + 12_000
  const steps = untrackedEnds.flatMap((ends, index) => {
    const { at } = pick(program.steps)
    const race = [step(at + 20, { ends }), step(at + int(0, 40), { ends: pick(untrackedEnds) })]
    const reads = [0, 1, 2].map(() => step(at + int(0, 150), {}))
    return [...race, ...reads, step(end + 1000 * index, { ends, isAlone: true }), step(end + 1000 * index + 500, {})]
  })
  return { ...program, steps: [...program.steps, ...steps] }
}
