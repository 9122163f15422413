/**
 * Most schemas decode without suspending, and return an effect that already is its result. These combinators keep such
 * an effect finished, which saves the fiber a step for each key on the hot path. Any other effect is combined as usual.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Fibers from "./Fibers.ts"

/** The value of an effect that has already succeeded; otherwise undefined. */
export const valueOf = <A, E, R>(effect: Effect.Effect<A, E, R>): A | undefined => {
  const result = Fibers.resultOf(effect)
  return result !== undefined && Result.isSuccess(result) ? result.success : undefined
}

export const flatMap = <A, E, R, B, F, S>(
  effect: Effect.Effect<A, E, R>,
  f: (value: A) => Effect.Effect<B, F, S>
): Effect.Effect<B, E | F, R | S> => {
  const result = Fibers.resultOf(effect)
  if (result === undefined) return Effect.flatMap(effect, f)
  return Result.isSuccess(result) ? f(result.success) : Effect.fail(result.failure)
}

export const map = <A, E, R, B>(effect: Effect.Effect<A, E, R>, f: (value: A) => B): Effect.Effect<B, E, R> => {
  const result = Fibers.resultOf(effect)
  if (result === undefined) return Effect.map(effect, f)
  return Result.isSuccess(result) ? Effect.succeed(f(result.success)) : Effect.fail(result.failure)
}

const concurrency = 128

/** The result of each effect, in order. Only the effects that are not finished yet are run. */
export const results = <A, E, R>(
  effects: ReadonlyArray<Effect.Effect<A, E, R>>
): Effect.Effect<ReadonlyArray<Result.Result<A, E>>, never, R> => {
  const known = effects.map(Fibers.resultOf)
  if (known.every((result) => result !== undefined)) return Effect.succeed(known)
  const open = effects.filter((_, at) => known[at] === undefined)
  return Effect.map(
    Effect.forEach(open, (effect) => Effect.result(effect), { concurrency }),
    (later) => {
      let next = 0
      // There is a later result for each effect that had none.
      return known.map((result) => result ?? (later[next++] as Result.Result<A, E>))
    }
  )
}

/**
 * Either a value that is already available, or an effect that computes it. The plain value is allowed because, on the
 * hot path, even a finished effect costs too much.
 */
export type Maybe<A extends object, R = never> = A | Effect.Effect<A, never, R>

export const isThere = <A extends object, R>(maybe: Maybe<A, R>): maybe is A => !Effect.isEffect(maybe)

export const toEffect = <A extends object, R>(maybe: Maybe<A, R>): Effect.Effect<A, never, R> =>
  isThere(maybe) ? Effect.succeed(maybe) : maybe

/** Resolves each `Maybe` to its value, in order. Only those that are effects are run. */
export const all = <A extends object, R>(
  maybes: ReadonlyArray<Maybe<A, R>>
): Effect.Effect<ReadonlyArray<A>, never, R> =>
  maybes.every(isThere)
    ? Effect.succeed(maybes)
    : map(results(maybes.map(toEffect)), (all) => all.map(Result.getOrThrow))
