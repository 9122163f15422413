/** Small helpers that draw the parts of a program. */
import type * as Random from "../../simulation/Random.ts"

export type Draw = Random.Random

/** The members that `draw` gives, in that share of the cases. */
export const maybe = <A extends object>(random: Draw, share: number, draw: () => A): A | Record<never, never> =>
  random.chance(share) ? draw() : {}

export const flag = <Name extends string>(random: Draw, share: number, name: Name): { readonly [Key in Name]?: true } =>
  (random.chance(share) ? { [name]: true } : {}) as { readonly [Key in Name]?: true }

/** Some of the values, and at least one. */
export const someOf = <A>(random: Draw, values: ReadonlyArray<A>, share: number): ReadonlyArray<A> => [
  random.pick(values),
  ...values.filter(() => random.chance(share))
]

export const several = <A>(count: number, draw: (at: number) => A): Array<A> =>
  Array.from({ length: count }, (_, at) => draw(at))
