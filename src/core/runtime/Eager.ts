/**
 * Most schemas decode without suspending, and return an effect that already is its result. These helpers use such a
 * result directly, which saves the fiber a step for each key on the hot path.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"

export const isSuccess = <A, E, R>(effect: Effect.Effect<A, E, R>): effect is Exit.Success<A, E> =>
  Exit.isExit(effect) && Exit.isSuccess(effect)

export const valueOf = <A, E, R>(effect: Effect.Effect<A, E, R>): A | undefined =>
  isSuccess(effect) ? effect.value : undefined

const concurrency = 128

/** The value of each effect, in order. Only the effects that have not succeeded yet are run. */
export const values = <A, R>(
  effects: ReadonlyArray<Effect.Effect<A, never, R>>
): Effect.Effect<ReadonlyArray<A>, never, R> => {
  if (effects.every(isSuccess)) return Effect.succeed(effects.map(({ value }) => value))
  const pending = effects.filter((effect) => !isSuccess(effect))
  return Effect.map(Effect.all(pending, { concurrency }), (later) => {
    let next = 0
    // There is a later value for each effect that had none.
    return effects.map((effect) => (isSuccess(effect) ? effect.value : (later[next++] as A)))
  })
}

/** The plain value is allowed because, on the hot path, even a finished effect costs too much. */
export type Maybe<A extends object, R = never> = A | Effect.Effect<A, never, R>

export const isValue = <A extends object, R>(maybe: Maybe<A, R>): maybe is A => !Effect.isEffect(maybe)

export const toEffect = <A extends object, R>(maybe: Maybe<A, R>): Effect.Effect<A, never, R> =>
  isValue(maybe) ? Effect.succeed(maybe) : maybe

export const all = <A extends object, R>(
  maybes: ReadonlyArray<Maybe<A, R>>
): Effect.Effect<ReadonlyArray<A>, never, R> =>
  maybes.every(isValue) ? Effect.succeed(maybes) : values(maybes.map(toEffect))
