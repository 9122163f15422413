/** What a store does with keys once a method has checked its arguments. A transaction replaces some of these. */
import type * as Effect from "effect/Effect"
import type * as Either from "effect/Either"
import type * as Fiber from "effect/Fiber"
import type * as Option from "effect/Option"
import type { Backend, CommandError, Results } from "../../backend/Backend.js"
import type { DeleteResult } from "../../model/GhostDBService.js"
import type { Entries } from "../entry/Entries.js"
import * as Read from "../load/Read.js"
import * as TagVersions from "../tags/TagVersions.js"
import * as Reads from "./Reads.js"
import * as Writes from "./Writes.js"

export interface Operations<A, R> {
  readonly get: Get<A, R>
  /** This is `get` for `store.request`. If it is undefined, the read joins a batch. */
  readonly request?: Get<A, R>
  readonly getMany: (
    backend: Backend,
    keys: ReadonlyArray<string>,
    fiber: Fiber.RuntimeFiber<unknown, unknown>
  ) => Effect.Effect<ReadonlyArray<Either.Either<Option.Option<A>, Reads.ReadError>>, never, R>
  readonly getOrElse: typeof Read.getOrElse
  readonly getOrElseMany: typeof Read.getOrElseMany
  readonly put: typeof Writes.put
  readonly add: typeof Writes.add
  readonly refresh: typeof Writes.refresh
  readonly makeStale: typeof Writes.makeStale
  readonly delete: (backend: Backend, keys: ReadonlyArray<string>) => Results<DeleteResult>
  /** `keys` are those of tag versions. */
  readonly expire: (
    backend: Backend,
    keys: ReadonlyArray<string>,
    keepStale: boolean
  ) => Effect.Effect<void, CommandError>
}

type Get<A, R> = (
  backend: Backend,
  key: string,
  fiber: Fiber.RuntimeFiber<unknown, unknown>
) => Effect.Effect<Option.Option<A>, Reads.ReadError, R>

/** These are the operations outside any transaction. */
export const make = <A, R>(entries: Entries<A, R>): Operations<A, R> => {
  const { get, getMany } = Reads.make(entries)
  return {
    get,
    getMany,
    getOrElse: Read.getOrElse,
    getOrElseMany: Read.getOrElseMany,
    put: Writes.put,
    add: Writes.add,
    refresh: Writes.refresh,
    makeStale: Writes.makeStale,
    delete: (backend, keys) => backend.delete(keys),
    expire: TagVersions.expire
  }
}
