/**
 * Each tenant has its own entry of `user:1`, under the prefix of its namespace. The key without such a prefix is
 * **outside**, and its write usually ends all tenants' entries too, since a job without a tenant may have changed their
 * data. This middleware is for the writes outside that must leave those entries valid: that of a caller in
 * `withoutNamespace`, and that of a tenant, whose write of its own entry also invalidates the key outside.
 *
 * A key outside has a **version**: a small entry that other entries record, and without which they are invalid. Each
 * tenant's loaded entry of the same key records it, and so does an entry whose load has read the key. A write usually
 * removes the version, which ends them all. A write through this back end keeps it (`keepsVersions`), and then marks it
 * as **closed**, which ends only the entries that were loaded outside. The next load outside clears that mark. So the
 * mark must come after the write: otherwise a load could clear it in between, and still read the key's old value.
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
    // Storing a value after a miss (`fill: "load"`) removes no version anyway.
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

/** Callers group their removals by the identity of the back end, so `of` must always give the same object for one. */
const made = new WeakMap<Backend, Backend>()

export const of = (backend: Backend): Backend => made.getOrInsertComputed(backend, make)
