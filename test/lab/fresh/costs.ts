/** What the promise costs a client: the CPU time of a store's commands, over that of another release. */
import { Console, Effect } from "effect"
import { script } from "../bench/processes.js"
import { median } from "../bench/report.js"
import type { Step } from "./spender.js"
import type { Cache } from "./user.js"

/** Each leaves what the next one needs. */
const steps: ReadonlyArray<Step> = ["put", "hit", "delete", "miss"]

/** Two processes of one program differ by a few percent, and so they are started anew. */
const generations = 5

const [warmUps, rounds] = [3, 7]

const mean = (values: ReadonlyArray<number>) => values.reduce((sum, value) => sum + value, 0) / values.length

/** `programs` are `spender.ts` of this release and of the other. They run at the same time. */
export const compare = Effect.fnUntraced(function* (programs: ReadonlyArray<string>, cache: Cache) {
  const generation = Effect.gen(function* () {
    const both = yield* Effect.forEach(programs, (program) => script(program, [JSON.stringify(cache)]))
    const round = Effect.forEach(steps, (step) =>
      Effect.map(
        Effect.forEach(both, ({ ask }) => ask(step), { concurrency: "unbounded" }),
        ([own, other]) => Number(own) / Number(other)
      )
    )
    const measured = (yield* Effect.replicateEffect(round, warmUps + rounds)).slice(warmUps)
    return steps.map((_, at) => median(measured.map((ratios) => ratios[at]!)))
  }).pipe(Effect.scoped)
  const all = yield* Effect.replicateEffect(generation, generations)
  for (const [at, step] of steps.entries()) {
    const ratios = all.map((ratios) => ratios[at]!)
    const error = Math.sqrt(mean(ratios.map((ratio) => (ratio - mean(ratios)) ** 2)) / (generations - 1))
    yield* Console.log(`${step.padEnd(6)} ${mean(ratios).toFixed(3)} ± ${error.toFixed(3)}`)
  }
})
