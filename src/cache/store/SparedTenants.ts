/**
 * Middleware for writes of keys outside tenants' namespaces that must leave the tenants' entries of those keys valid.
 *
 * A key has a **version**, a small entry that a write usually removes, which invalidates all entries that have recorded
 * it. Those are the tenants' loaded entries of the key, and the outer entries whose loads have read it. A write through
 * this back end leaves the version, and then marks it as **closed**, which invalidates only the outer entries that have
 * read the key outside. In the other order, an outer load could open the version again, and still read the old entry.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, KeyResult, Results, WriteOptions } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import { aroundWrites, withWrites } from "../../core/backend/Middleware.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as GenerationWrites from "../tags/GenerationWrites.ts"
import * as KeyVersions from "../tags/KeyVersions.ts"

const hasOutsideVersion = (key: string): boolean =>
  typeof key === "string" && ReservedKeys.mayHaveVersion(key) && ReservedKeys.stripNamespace(key) === undefined

/** A version that cannot be closed is removed, which invalidates the tenants' entries too. */
const closeVersions = <A extends string>(
  backend: Backend,
  keys: ReadonlyArray<string>,
  options: WriteOptions | undefined,
  results: ReadonlyArray<KeyResult<A>>
): Results<A> => {
  const written = KeyVersions.writtenAmong(keys, results)
  return Effect.matchEffect(GenerationWrites.close(backend, written.map(KeyVersion.of)), {
    onSuccess: () => Effect.succeed(results),
    onFailure: () => KeyVersions.remove(backend, written, keys, options, results)
  })
}

const make = (backend: Backend): Backend => {
  const writes = aroundWrites(backend, (targets, options, write) => {
    const keys = targets.map(({ key }) => key)
    if (options?.keepsVersions === true || options?.fill === "load" || !keys.every(hasOutsideVersion))
      return write(options)
    return Effect.flatMap(write({ ...options, keepsVersions: true }), (all) =>
      closeVersions(backend, keys, options, all)
    )
  })
  return withWrites(backend, {
    ...writes,
    // A tenant's plain delete also has keys in its namespace, whose versions must be removed as usual.
    delete: (keys, options) => {
      const parts = [...Map.groupBy(keys, hasOutsideVersion).values()]
      return Effect.map(
        Effect.forEach(parts, (part) => writes.delete(part, options)),
        (all) => {
          const results = Batch.zip(parts.flat(), all.flat())
          return keys.map((key) => results.get(key) ?? Result.succeed("NOT_FOUND" as const))
        }
      )
    }
  })
}

/** Removals are grouped by their back end, so each back end has one such middleware. */
const made = new WeakMap<Backend, Backend>()

export const of = (backend: Backend): Backend => made.getOrInsertComputed(backend, make)
