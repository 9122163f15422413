/** Property tests by fast-check. `it.prop` of @effect/vitest takes only schemas and Effect's own arbitraries. */
import { it } from "@effect/vitest"
import { Effect, type Scope } from "effect"
import { TestClock } from "effect/testing"
import * as fc from "fast-check"

/** Arbitraries as a record or a tuple. A property gets the values in the same form. */
type Arbitraries<T> = { readonly [K in keyof T]: fc.Arbitrary<T[K]> }

interface Options<T> {
  readonly fastCheck?: fc.Parameters<[T]>
}

const arbitraryOf = <T>(all: Arbitraries<T>) =>
  (Array.isArray(all) ? fc.tuple(...all) : fc.record(all as object)) as fc.Arbitrary<T>

export const prop = <T>(name: string, all: Arbitraries<T>, body: (values: T) => void, options?: Options<T>) =>
  it(name, () => fc.assert(fc.property(arbitraryOf(all), body), options?.fastCheck))

/** A property whose body is an effect. Each run has its own scope and test clock. */
export const effectProp = <T>(
  name: string,
  all: Arbitraries<T>,
  body: (values: T) => Effect.Effect<unknown, unknown, Scope.Scope>,
  options?: Options<T>
) =>
  it(name, () =>
    fc.assert(
      fc.property(arbitraryOf(all), async (values) => {
        await Effect.runPromise(Effect.provide(Effect.scoped(body(values)), TestClock.layer()))
      }),
      options?.fastCheck
    )
  )
