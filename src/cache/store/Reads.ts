/** `get` and `getMany` of a store. They load nothing, so they answer only with values that are fresh. */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import type { ParseError } from "effect/ParseResult"
import type { Backend, CommandError, KeyResult, Miss, Read } from "../../backend/Backend.js"
import * as Eager from "../../runtime/Eager.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Entries from "../entry/Entries.js"
import type { Found } from "../entry/EntryFormat.js"
import * as Serve from "../entry/Serve.js"

export type ReadError = CommandError | ParseError

export const make = <A, R>(entries: Entries.Entries<A, R>) => {
  const settings = { ...entries.settings, staleFor: 0, refreshAhead: 0, absenceLifetime: 0, failures: undefined }

  const valueOf = (backend: Backend, clock: Clock.Clock, found: Found | Miss) =>
    found._tag === "Miss"
      ? Fibers.succeed(Option.none<A>())
      : Eager.map(Serve.serve<A, never, R>({ backend, entries, settings, clock }, found), (served) =>
          served._tag === "Hit" ? Option.some(served.value) : Option.none<A>()
        )

  /** The values of entries that have been read, in their order. */
  const valuesOf = (
    backend: Backend,
    clock: Clock.Clock,
    results: ReadonlyArray<KeyResult<Found | Miss>>
  ): Effect.Effect<ReadonlyArray<Either.Either<Option.Option<A>, ReadError>>, never, R> =>
    Eager.results<Option.Option<A>, ReadError, R>(
      results.map((found) => (Either.isLeft(found) ? Fibers.fail(found.left) : valueOf(backend, clock, found.right)))
    )

  return {
    valuesOf,
    get: (backend: Backend, key: string, clock: Clock.Clock): Effect.Effect<Option.Option<A>, ReadError, R> => {
      const answer = (read: Read | Found) =>
        Eager.flatMap(Entries.examine(backend, entries, key, read), (found) => valueOf(backend, clock, found))
      const held = backend.peek?.(key)
      return held === undefined
        ? Effect.flatMap(Entries.fetch(backend, entries, key, settings.fixedTags), answer)
        : answer(held)
    },
    getMany: (backend: Backend, keys: ReadonlyArray<string>, clock: Clock.Clock) =>
      Effect.flatMap(Entries.findMany(backend, entries, keys, settings.fixedTags), (results) =>
        valuesOf(backend, clock, results)
      )
  }
}
