/**
 * Notices a batch that is made of promises, as by a DataLoader or by Prisma. It runs in the async context of its first
 * caller, so only that caller's load reads the stores of an `AsyncLocalStorage`, and the others merely wait. So a load is
 * in doubt if it has waited for something unseen, while another load of its query has read a store that it has not, and
 * that is not its caller's.
 */
import type * as Context from "effect/Context"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as Readers from "../../tables/observe/Readers.ts"
import * as Services from "./Services.ts"

/** The last store that a load has read from one storage. Times are ticks. */
interface Last {
  readonly fingerprint: string
  readonly at: number
  /** When a load last read any other store. */
  readonly otherAt: number
  /** The file and the line of the query's first read, for messages. */
  readonly place: string | undefined
}

const byQuery = new WeakMap<object, Map<string, Last>>()

/** Notes that a load of a query has read the storage with this name. */
export const record = (query: object, name: string, fingerprint: string): void => {
  const all = byQuery.getOrInsertComputed(query, () => new Map())
  const last = all.get(name)
  const otherAt = last?.fingerprint === fingerprint ? last.otherAt : (last?.at ?? -Infinity)
  all.set(name, {
    fingerprint,
    at: ReadGroups.tick(),
    otherAt,
    place: last === undefined ? Readers.place() : last.place
  })
}

export const placeOf = (query: object, name: string): string | undefined => byQuery.get(query)?.get(name)?.place

/** A service that a query has read, as the subject of a sentence. */
export const wordsOf = (query: object, name: string): string =>
  Services.wordsOf(name, placeOf(query, name)).replace(/, which .*/, "$&,")

/** Whether another store than the caller's has been read `since` a tick, from a storage that the load has not `read`. */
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
