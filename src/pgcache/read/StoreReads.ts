/**
 * A cached query's key includes each **store** (value of an `AsyncLocalStorage`) that its load is seen to read. This
 * file notices that a load may have depended on a store unseen, through another caller's batch, as made by a DataLoader
 * or Prisma. Such a batch runs in the async context of its first caller:
 *
 * 1. Ann's load and Bob's each call `loader.load(id)`, and wait for a promise.
 * 2. The batch reads the tenant from an `AsyncLocalStorage`, and gets Ann's. Only her load is seen to read it.
 * 3. Bob's result is made for Ann's tenant, and would be stored under a key without any.
 *
 * So a load that has waited for such a promise is not cached if, while it ran, another load of its query has read a
 * store that differs from its caller's.
 */
import type * as Context from "effect/Context"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as Readers from "../../tables/observe/Readers.ts"
import * as Services from "./Services.ts"

/** The last read of one storage by any load of a query. Times are the rising numbers of `ReadGroups.tick`. */
interface Last {
  /** The text that stands for the store in a key. */
  readonly fingerprint: string
  readonly at: number
  /** When a load last read a store with another fingerprint. */
  readonly otherAt: number
  /** The file and the line of the query's first read, for messages. */
  readonly location: string | undefined
}

/** For each query, the last reads by the names of their storages. */
const byQuery = new WeakMap<object, Map<string, Last>>()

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

/** Names a service that a query has read, as the subject of a message. A comma ends its "which" clause, if any. */
export const describe = (query: object, name: string): string =>
  Services.describe(name, locationOf(query, name)).replace(/, which .*/, "$&,")

/**
 * Whether a load of the query has read a store other than the caller's since the caller's own load began (`since`).
 * That is so if two different stores were read since then, or one that differs from the caller's. `read` has the names
 * of the storages that the caller's load has read itself. They are skipped, since they are in its key.
 */
export const hasReadOtherStore = (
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
