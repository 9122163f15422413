/** `get` and `getMany` of a store. They load nothing, so they answer only with values that are fresh. */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type { ParseError } from "effect/ParseResult"
import type { Backend, CommandError, KeyResult, Read } from "../../backend/Backend.js"
import * as FailOpen from "../../backend/FailOpen.js"
import * as Outage from "../../backend/Outage.js"
import { miss } from "../../model/Answer.js"
import * as Eager from "../../runtime/Eager.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Entries from "../entry/Entries.js"
import type { Found } from "../entry/EntryFormat.js"
import * as Serve from "../lookup/Lookup.js"
import * as Enclosing from "../tags/Enclosing.js"

type Caller = Fiber.RuntimeFiber<unknown, unknown>

export type ReadError = CommandError | ParseError

export const make = <A, R>(entries: Entries.Entries<A, R>) => {
  const settings = { ...entries.settings, staleFor: 0, refreshAhead: 0, absenceLifetime: 0, failures: undefined }

  /**
   * Answers a miss. An enclosing load goes on to read the data itself, so it gets the tags that the entry would have
   * had.
   */
  const nothing = (backend: Backend, { compared }: Found | Entries.Missed, loads: Enclosing.Loads) => {
    if (loads.length > 0) {
      const tagKeys = () => entries.tagKeys(settings.fixedTags)
      Enclosing.use(loads, { backend, tagKeys, states: compared?.states ?? new Map(), staleSince: Infinity })
    }
    return Option.none<A>()
  }

  const valueOf = (backend: Backend, fiber: Caller, found: Found | Entries.Missed, loads = Enclosing.of(fiber)) =>
    found._tag === "Miss"
      ? Fibers.succeed(nothing(backend, found, loads))
      : Eager.map(
          Serve.serve<A, never, R>({ backend, entries, settings, clock: Fibers.clockOf(fiber), loads }, found),
          (served) => (served._tag === "Hit" ? Option.some(served.value) : nothing(backend, found, loads))
        )

  /** The values of entries that have been read, in their order. */
  const valuesOf = (
    backend: Backend,
    fiber: Caller,
    results: ReadonlyArray<KeyResult<Found | Entries.Missed>>,
    loads?: Enclosing.Loads
  ): Effect.Effect<ReadonlyArray<Either.Either<Option.Option<A>, ReadError>>, never, R> =>
    Eager.results<Option.Option<A>, ReadError, R>(
      results.map((found) =>
        Either.isLeft(found) ? Fibers.fail(found.left) : valueOf(backend, fiber, found.right, loads)
      )
    )

  const failsOpen = entries.isTransparent && settings.onOutage === "run"

  const get = (backend: Backend, key: string, fiber: Caller): Effect.Effect<Option.Option<A>, ReadError, R> => {
    const answer = (read: Read | Found) =>
      Eager.flatMap(Entries.examine(backend, entries, key, read), (found) => valueOf(backend, fiber, found))
    const held = Entries.peek(backend, key, fiber)
    const value =
      held === undefined
        ? Effect.flatMap(Entries.fetch(backend, entries, key, settings.fixedTags), answer)
        : answer(held)
    if (!failsOpen || Eager.valueOf(value) !== undefined) return value
    return Effect.catchIf(value, Outage.isOutage, (error) =>
      Effect.as(Outage.record(backend.context, error), Option.none<A>())
    )
  }

  const getMany = (backend: Backend, keys: ReadonlyArray<string>, fiber: Caller) =>
    Effect.flatMap(Entries.findMany(backend, entries, keys, settings.fixedTags), (results) => {
      const found = failsOpen
        ? FailOpen.orElse<Found | Entries.Missed>(backend, () => miss, results)
        : Fibers.succeed(results)
      return Eager.flatMap(found, (found) => valuesOf(backend, fiber, found))
    })

  return { valuesOf, get, getMany }
}
