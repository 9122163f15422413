/**
 * Counts how often `PgCache.query` has been called with each name in this process. Two closures can have one name and
 * one source text, so only a unique name says which function has made a result, and only its results go to other
 * processes. Definitions count when they are made, since two processes may first call them in different orders.
 */
import { perProcess } from "../../core/model/perProcess.ts"
import * as Readers from "../../tables/observe/Readers.ts"

export interface Definitions {
  count: number
  /** The file and the line of the first, for messages. */
  location?: string | undefined
}

/** A forgotten name's next definition would pass for its only one. So none is evicted, and only so many are kept. */
const maxNames = 10_000

export const registry = perProcess("PgCache/definitions", () => ({
  byName: new Map<string, Definitions>(),
  /** Stands for all further names, none of which counts as unique. */
  others: { count: 1 }
}))

export const add = (name: string): Definitions => {
  const { byName, others } = registry
  const sameName: Definitions =
    byName.size < maxNames ? byName.getOrInsert(name, { count: 0 }) : (byName.get(name) ?? others)
  if (++sameName.count === 1) sameName.location = Readers.callSite()
  return sameName
}

export const locationOf = (name: string): string | undefined => registry.byName.get(name)?.location
