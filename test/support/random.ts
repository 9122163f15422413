/** Randomness that a test chooses. */
import { Effect, Random } from "effect"

/** Runs an effect in which every random number is `number`, from 0 to 1. */
export const always = (number: number) =>
  Effect.provideService(Random.Random, { nextIntUnsafe: () => 0, nextDoubleUnsafe: () => number })
