/**
 * Middleware that writes a key outside tenants' namespaces, and leaves the tenants' entries of that key valid.
 *
 * Say that `user:1` is cached for the tenants Acme and Globex, and also without a tenant. The key without a tenant has
 * a **version**, a small entry on the server. The tenants' loaded entries record it, and so do the entries whose loads
 * have read the key. Who writes that key decides what becomes of the version:
 *
 * | writer                                           | back end  | the version | dependent entries that end    |
 * | ------------------------------------------------ | --------- | ----------- | ----------------------------- |
 * | a job that has simply not entered a namespace    | the usual | is removed  | all, also Acme's and Globex's |
 * | a caller that has chosen `withoutNamespace`      | this one  | is closed   | those loaded without a tenant |
 * | Acme, whose write of its own entry also ends it  | this one  | is closed   | those loaded without a tenant |
 *
 * To **close** a version is to mark it, and the next load without a tenant clears the mark. So the mark must come after
 * the write: otherwise a load could clear it in between, and still read the key's old value.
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
