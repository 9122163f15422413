/**
 * Notices that a load (a run of a cached query's function) may have got its answer from another caller's batch of
 * promises, as made by a DataLoader or Prisma. Such a batch runs in the async context of its first caller:
 *
 * 1. Ann's load and Bob's each call `loader.load(id)`, and wait for a promise.
 * 2. The batch reads the tenant from an `AsyncLocalStorage`, and gets Ann's. Only her load is seen to read it.
 * 3. Bob's result is made for Ann's tenant, and would be stored under a key without any.
 *
 * So a load is not stored if, during such a wait, another load of its query has read a store (a value of an
 * `AsyncLocalStorage`) that is not its caller's.
 */
import type * as Context from "effect/Context"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as Readers from "../../tables/observe/Readers.ts"
import * as Services from "./Services.ts"

/** The last store that a load has read from one storage. `at` and `otherAt` are sequence numbers. */
interface Last {
  readonly fingerprint: string
  readonly at: number
  /** When a load last read any other store. */
  readonly otherAt: number
  /** The file and the line of the query's first read, for messages. */
  readonly location: string | undefined
}

const byQuery = new WeakMap<object, Map<string, Last>>()

/** Records that a load of a query has read the storage with this name. */
export const record = (query: object, name: string, fingerprint: string): void => {
  const all = byQuery.getOrInsertComputed(query, () => new Map())
  const last = all.get(name)
  const otherAt = last?.fingerprint === fingerprint ? last.otherAt : (last?.at ?? -Infinity)
  all.set(name, {
    fingerprint,
    at: ReadGroups.tick(),
    otherAt,
    location: last === undefined ? Readers.callSite() : last.location
  })
}

export const locationOf = (query: object, name: string): string | undefined => byQuery.get(query)?.get(name)?.location

/** A service that a query has read, as the subject of a sentence. */
export const describe = (query: object, name: string): string =>
  Services.describe(name, locationOf(query, name)).replace(/, which .*/, "$&,")

/** Whether a store that is not the caller's was read after `since`, from a storage that the load has not `read`. */
export const hasForeign = (
  query: object,
  since: number,
  read: ReadonlyMap<string, string>,
  caller: Context.Context<never>
): boolean =>
  [...(byQuery.get(query) ?? [])].some(
    ([name, { at, otherAt, fingerprint }]) =>
      !read.has(name) &&
      (otherAt > since || (at > since && fingerprint !== Services.fingerprintOf(caller, Services.keyOf(name))))
  )
