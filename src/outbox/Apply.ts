/** Applies a batch of notes to the cache, and tells what became of each. */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type { Backend } from "../backend/Backend.js"
import * as Batch from "../backend/Batch.js"
import * as Outage from "../backend/Outage.js"
import * as TagVersions from "../cache/tags/TagVersions.js"
import type { NoMoreServers } from "../model/GhostDBError.js"
import { escaped, shorten } from "../model/shown.js"
import type { Note } from "./Notes.js"
import type { Rule } from "./Rule.js"

/** The notes that are in neither list met an outage, and are tried again. */
export interface Outcome {
  /** The ids of the notes whose keys and tags the cache has all confirmed. */
  readonly confirmed: ReadonlyArray<string>
  /** The notes that would fail in the same way again. */
  readonly rejected: ReadonlyArray<{ readonly id: string; readonly error: string }>
  readonly outage: NoMoreServers | undefined
}

/** The back end must be strict: one that fails open would report an outage as a removal. */
export const apply = (backend: Backend, rule: Rule, notes: ReadonlyArray<Note>): Effect.Effect<Outcome> =>
  Effect.gen(function* () {
    const read = notes.map(({ data, id }) => ({ id, entries: rule.entriesOf(data) }))
    const all = read.flatMap(({ entries }) => (Either.isRight(entries) ? [entries.right] : []))
    const keys = Batch.distinctKeys(all.flatMap(({ keys }) => keys))
    const tags = Batch.distinctKeys(all.flatMap(({ tags }) => tags))

    const removed = Batch.zip(keys, keys.length > 0 ? yield* backend.delete(keys) : [])
    const expired = tags.length > 0 ? [yield* Effect.either(TagVersions.expire(backend, tags))] : []

    const judged = read.map(({ entries, id }) => {
      const results: ReadonlyArray<Either.Either<unknown, unknown>> = Either.isLeft(entries)
        ? [entries]
        : [
            ...entries.right.keys.flatMap((key) => removed.get(key) ?? []),
            ...(entries.right.tags.length > 0 ? expired : [])
          ]
      return { id, errors: results.flatMap((result) => (Either.isLeft(result) ? [result.left] : [])) }
    })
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
