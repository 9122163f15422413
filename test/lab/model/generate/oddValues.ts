/** Draws values that JSON could change, and a store without a prefix that gets the keys of other stores. */
import { oddKinds, type Program, type Step } from "../Program.ts"
import { type Draw, flag } from "./draws.ts"

export const [firstOddSeed, lastOddSeed] = [5_500_001, 6_000_000]

/** Adds reads and puts of odd values among a program's steps, and ends it with a trespass on a written value. */
export const withOddValues = (random: Draw, program: Program): Program => {
  const { int, pick } = random
  const client = () => int(0, program.clients.length - 1)
  const odd = (at: number, kind: (typeof oddKinds)[number]): Step => ({
    at,
    client: client(),
    callers: int(1, 3),
    actions: [0, 1, 2].map(() => ({ do: "odd", kind, ...flag(random, 0.3, "puts") }))
  })
  const [end, store] = [Math.max(...[...program.steps, ...program.troubles].map(({ at }) => at)) + 12_000, int(0, 2)]
  const steps: ReadonlyArray<Step> = [
    ...oddKinds.flatMap((kind) => [odd(pick(program.steps).at, kind), odd(end, kind)]),
    { at: end + 1000, client: client(), actions: [{ do: "put", store, key: 0 }] },
    { at: end + 1100, client: client(), actions: [{ do: "trespass", store }] },
    { at: end + 1300, client: client(), actions: [{ do: "get", store, key: 0 }] }
  ]
  return { ...program, steps: [...program.steps, ...steps] }
}
