/** `get` and `getMany` of a store. They load nothing, so they answer only with values that are fresh. */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type { ParseError } from "effect/ParseResult"
import type { Backend, CommandError, KeyResult, Miss, Read } from "../../backend/Backend.js"
import * as Eager from "../../runtime/Eager.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Entries from "../entry/Entries.js"
import type { Found } from "../entry/EntryFormat.js"
import * as Serve from "../entry/Serve.js"
import * as Enclosing from "../tags/Enclosing.js"

type Caller = Fiber.RuntimeFiber<unknown, unknown>

export type ReadError = CommandError | ParseError

export const make = <A, R>(entries: Entries.Entries<A, R>) => {
  const settings = { ...entries.settings, staleFor: 0, refreshAhead: 0, absenceLifetime: 0, failures: undefined }

  const valueOf = (backend: Backend, fiber: Caller, found: Found | Miss, loads = Enclosing.of(fiber)) =>
    found._tag === "Miss"
      ? Fibers.succeed(Option.none<A>())
      : Eager.map(
          Serve.serve<A, never, R>({ backend, entries, settings, clock: Fibers.clockOf(fiber), loads }, found),
          (served) => (served._tag === "Hit" ? Option.some(served.value) : Option.none<A>())
        )

  /** The values of entries that have been read, in their order. */
  const valuesOf = (
    backend: Backend,
    fiber: Caller,
    results: ReadonlyArray<KeyResult<Found | Miss>>,
    loads?: Enclosing.Loads
  ): Effect.Effect<ReadonlyArray<Either.Either<Option.Option<A>, ReadError>>, never, R> =>
    Eager.results<Option.Option<A>, ReadError, R>(
      results.map((found) =>
        Either.isLeft(found) ? Fibers.fail(found.left) : valueOf(backend, fiber, found.right, loads)
      )
    )

  return {
    valuesOf,
    get: (backend: Backend, key: string, fiber: Caller): Effect.Effect<Option.Option<A>, ReadError, R> => {
      const answer = (read: Read | Found) =>
        Eager.flatMap(Entries.examine(backend, entries, key, read), (found) => valueOf(backend, fiber, found))
      const held = backend.peek?.(key, fiber)
      return held === undefined
        ? Effect.flatMap(Entries.fetch(backend, entries, key, settings.fixedTags), answer)
        : answer(held)
    },
    getMany: (backend: Backend, keys: ReadonlyArray<string>, fiber: Caller) =>
      Effect.flatMap(Entries.findMany(backend, entries, keys, settings.fixedTags), (results) =>
        valuesOf(backend, fiber, results)
      )
  }
}
