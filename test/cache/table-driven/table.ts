/** A table has a rule in each row and a way to use the cache in each column. */
import { expect, it } from "@effect/vitest"
import { Cause, Effect, Fiber, type Layer, type Scope } from "effect"

/** Some cells of a row that give another result than the rule's. If several name a way, the first counts. */
interface Deviation<Name> {
  readonly ways: ReadonlyArray<Name>
  readonly gives: unknown
  readonly because: string
}

interface Row<Name> {
  /** The ways that the rule is about. By default it is about all. */
  readonly ways?: ReadonlyArray<Name>
  /** What the rule's program must return. */
  readonly gives: unknown
  /** These cells differ by design. */
  readonly except?: ReadonlyArray<Deviation<Name>>
}

export const namesOf = <Name extends string>(ways: Readonly<Record<Name, unknown>>) => Object.keys(ways) as Array<Name>

export const without = <Name>(names: ReadonlyArray<Name>, ...others: ReadonlyArray<NoInfer<Name>>) =>
  names.filter((name) => !others.includes(name))

/**
 * Returns the function that adds a row. The layer is built anew for each cell. A row is one test, because a test clock
 * costs more than most cells do.
 */
export const table =
  <Name extends string, Way, R, E>(columns: Readonly<Record<Name, Way>>, layer: Layer.Layer<R, E>) =>
  (
    rule: string,
    { except = [], gives, ways = namesOf(columns) }: Row<Name>,
    program: (way: Way) => Effect.Effect<unknown, unknown, R | Scope.Scope>
  ) => {
    const about = (name: Name) => (deviation: Deviation<Name>) => deviation.ways.includes(name)
    const rightFor = (name: Name) => (except.find(about(name)) ?? { gives }).gives
    const resultOf = (name: Name) =>
      Effect.scoped(program(columns[name])).pipe(
        Effect.provide(layer),
        // The fibers that a cell forks end with it.
        (cell) => Effect.flatMap(Effect.forkChild(cell), Fiber.join),
        Effect.catchCause((cause) => Effect.succeed(Cause.pretty(cause)))
      )

    const cells = <A>(of: (name: Name) => A) => Object.fromEntries(ways.map((name) => [name, of(name)]))
    it.effect(rule, () =>
      Effect.map(Effect.all(cells(resultOf)), (results) => expect(results).toEqual(cells(rightFor)))
    )
  }
