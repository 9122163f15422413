/** The choices of one seed. */
import * as Random from "../simulation/Random.ts"

export interface Dice extends Pick<Random.Random, "chance" | "pick"> {
  /** A whole number from 1 to `most`. */
  readonly upTo: (most: number) => number
  /** Runs one of some functions. */
  readonly oneOf: <A>(...choices: ReadonlyArray<() => A>) => A
}

export const make = (seed: number, name: string): Dice => {
  const random = Random.make(seed, name)
  const pick: Dice["pick"] = (items) => random.pick(items)
  return {
    pick,
    chance: (share) => random.chance(share),
    upTo: (most) => pick(Array.from({ length: most }, (_, at) => at + 1)),
    oneOf: (...choices) => pick(choices)()
  }
}
