/** Applies a batch of notes to the cache, and tells what became of each. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Predicate from "effect/Predicate"
import * as Intent from "../backend/Intent.js"
import * as Outage from "../backend/Outage.js"
import { expireTags, type GhostDB } from "../GhostDB.js"
import type { NoMoreServers } from "../model/GhostDBError.js"
import { escaped, shorten } from "../model/shown.js"
import type { Note } from "./Notes.js"
import type { Rule, Target } from "./Rule.js"

/** The notes that are in neither list met an outage, and are tried again. */
export interface Outcome {
  /** The ids of the notes whose keys and tags the cache has all confirmed. */
  readonly confirmed: ReadonlyArray<string>
  /** The notes that would fail in the same way again. */
  readonly rejected: ReadonlyArray<{ readonly id: string; readonly error: string }>
  readonly outage: NoMoreServers | undefined
}

type Results = ReadonlyMap<unknown, Either.Either<unknown, unknown>>

/** A cached function has no command for many keys, and it dies on arguments that do not fit its schema. */
const removeKeys = (store: Target<unknown>, keys: ReadonlyArray<unknown>): Effect.Effect<Results, never, GhostDB> =>
  "deleteMany" in store
    ? store.deleteMany(keys)
    : Effect.forEach(
        keys,
        (args) =>
          Effect.suspend(() => store.delete(...(args as ReadonlyArray<unknown>))).pipe(
            Effect.catchAllDefect((defect) => Effect.fail(new Cause.IllegalArgumentException(String(defect)))),
            Effect.either,
            Effect.map((result) => [args, result] as const)
          ),
        { concurrency: "unbounded" }
      ).pipe(Effect.map((results) => new Map(results)))

/** A bound store expires tags by its own client, which may not be the layer's. */
const expirerOf = (store: unknown): typeof expireTags =>
  Predicate.hasProperty(store, "expireTags") ? (store.expireTags as typeof expireTags) : expireTags

export const apply = (rule: Rule, notes: ReadonlyArray<Note>): Effect.Effect<Outcome, never, GhostDB> =>
  Effect.gen(function* () {
    const { store } = rule
    const distinct = new Map(Array.from(new Set(notes.map(({ data }) => data)), (data) => [data, rule.entriesOf(data)]))
    const all = [...distinct.values()].flatMap((entries) => (Either.isRight(entries) ? [entries.right] : []))
    const [keys, tags] = [all.flatMap(({ keys }) => keys), all.flatMap(({ tags }) => tags)]

    // A client that fails open would report an outage as a removal.
    const strictly = <A, E>(command: Effect.Effect<A, E, GhostDB>) => Intent.run({ strict: true }, command)
    const removed: Results = store && keys.length > 0 ? yield* strictly(removeKeys(store, keys)) : new Map()
    const expired = tags.length > 0 ? [yield* Effect.either(strictly(expirerOf(store)(tags)))] : []

    const errorsOf = (data: string): ReadonlyArray<unknown> => {
      const entries = distinct.get(data) ?? rule.entriesOf(data)
      if (Either.isLeft(entries)) return [entries.left]
      const results = [
        ...entries.right.keys.map((key) => removed.get(key) ?? Either.left("the store gave no result for a key")),
        ...(entries.right.tags.length > 0 ? expired : [])
      ]
      return results.flatMap((result) => (Either.isLeft(result) ? [result.left] : []))
    }
    const judged = notes.map(({ data, id }) => ({ id, errors: errorsOf(data) }))
    return {
      confirmed: judged.flatMap(({ errors, id }) => (errors.length === 0 ? [id] : [])),
      rejected: judged.flatMap(({ errors, id }) =>
        errors.length === 0 || errors.some(Outage.isOutage)
          ? []
          : [{ id, error: escaped(shorten(String(errors[0]))).toWellFormed() }]
      ),
      outage: judged.flatMap(({ errors }) => errors).find(Outage.isOutage)
    }
  })
