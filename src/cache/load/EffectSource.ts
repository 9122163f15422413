/** The argument of `getOrElse` as a source: an effect, or a function that makes one from the previous value. */
import * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import * as misuse from "../../model/misuse.js"
import type { Entries } from "../entry/Entries.js"
import * as Serve from "../entry/Serve.js"
import type { Missing, Source } from "./Lookup.js"

export class EffectSource<A, E, R> implements Source<A, E, R> {
  readonly isMany = false
  readonly isOwnFailure = true

  constructor(
    private readonly key: string,
    private readonly id: unknown,
    private readonly entries: Entries<A, R>,
    private readonly effect: Effect.Effect<A, E, R> | ((previous: Option.Option<A>) => Effect.Effect<A, E, R>)
  ) {}

  idOf(): unknown {
    return this.id
  }

  load([one]: ReadonlyArray<Missing>): Effect.Effect<ReadonlyMap<string, A>, E, R> {
    const { effect, entries, id, key } = this
    const value = Effect.isEffect(effect)
      ? effect
      : Effect.flatMap(
          one?.previous === undefined
            ? Effect.succeedNone
            : Effect.orDie(Serve.recover("miss", entries.decode(one.previous.json))),
          (previous) => applied(effect, id, previous)
        )
    return Effect.map(value, (value) => new Map([[key, value]]))
  }
}

/**
 * Calls the user's function with the previous value. People take that argument for the key, and the compiler lets
 * `${argument}` pass, which would give all keys the same value. So the `Option` converts to the key.
 */
export const applied = <A, E, R>(
  effect: Effect.Effect<A, E, R> | ((previous: Option.Option<A>) => Effect.Effect<A, E, R>),
  id: unknown,
  previous: Option.Option<A>
): Effect.Effect<A, E, R> => {
  const argument: Option.Option<A> = Object.create(Object.getPrototypeOf(previous), {
    ...Object.getOwnPropertyDescriptors(previous),
    [Symbol.toPrimitive]: { value: () => (typeof id === "object" ? String(id) : id) }
  })
  return misuse.effect(
    "getOrElse takes an effect, or a function that returns one",
    typeof effect === "function" ? effect(argument) : effect
  )
}
