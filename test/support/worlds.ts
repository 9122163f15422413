import * as Scenario from "../lab/simulation/Scenario.ts"

/** The first `count` seeds whose worlds have `from` to `to` operations. */
const seedsOf = (count: number, from: number, to: number): ReadonlyArray<number> => {
  const seeds: Array<number> = []
  for (let seed = 1; seeds.length < count; seed++) {
    const { length } = Scenario.generate(seed).operations
    if (length >= from && length <= to) seeds.push(seed)
  }
  return seeds
}

/** The cost of a world grows with its operations, so there are many small ones, and some with bursts. */
const all = [...seedsOf(190, 0, 16), ...seedsOf(10, 80, 250)]

/** The seeds of the simulated worlds that `npm test` runs, and of those that `npm run test:all` adds. */
export const worldSeeds = { quick: all.slice(0, 20), more: all.slice(20) }
