/**
 * Keeps a store without a prefix from overwriting a session of a store that `keys/TakenPrefixes.ts` does not know,
 * because another process defines it, or this one does so later. The keys of a `GhostDB.store` have a colon and its
 * entries have versions, so a store that has neither a prefix nor a version reads such a key before it replaces it.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as WithReadTimeout from "../../core/backend/WithReadTimeout.ts"
import { type Format, holdsWrittenVersion } from "../entry/EntryFormat.ts"
import { foreignKey } from "../keys/TakenPrefixes.ts"

/** The write goes ahead if its check has no answer after this many milliseconds. */
const readTimeout = 500

/** Runs a write that replaces the values of these keys, or dies if one of them is another store's written value. */
export const sparing = <A, E, R>(
  backend: Backend,
  format: Format,
  prefix: string | undefined,
  values: ReadonlyArray<{ readonly key: string }>,
  write: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => {
  if (prefix !== undefined || format.version !== undefined) return write
  const keys = values.flatMap(({ key }) => (ReservedKeys.outOfNamespace(String(key)).text.includes(":") ? key : []))
  if (keys.length === 0) return write
  const options = { strict: true, skipsMemory: true, holdFor: 0 } as const
  return Effect.flatMap(WithReadTimeout.within(backend, readTimeout).getMany(keys, options), (reads) =>
    reads.map(Result.getOrUndefined).some((read) => read?._tag === "Hit" && holdsWrittenVersion(read.value))
      ? Effect.die(foreignKey("a store with a version"))
      : write
  )
}
