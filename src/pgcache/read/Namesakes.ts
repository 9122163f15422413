/**
 * Counts the definitions of each name in this process. Two closures can have one name and one text, so only a name with
 * one definition says which function has made a result. They are counted when they are defined, and not when they are
 * first called, since two processes may call them in different orders.
 */
import { perProcess } from "../../core/model/perProcess.ts"
import * as Readers from "../../tables/observe/Readers.ts"

/** The definitions of one name. */
export interface Namesakes {
  count: number
  /** The file and the line of the first, for messages. */
  place?: string | undefined
}

/** A name is never forgotten, or its next definition would pass for the only one. So only this many are remembered. */
const mostNames = 10_000

export const registry = perProcess("PgCache/namesakes", () => ({
  byName: new Map<string, Namesakes>(),
  /** Stands for all further names, none of which counts as unique. */
  others: { count: 1 }
}))

/** Counts a new definition. */
export const add = (name: string): Namesakes => {
  const { byName, others } = registry
  const namesakes: Namesakes =
    byName.size < mostNames ? byName.getOrInsert(name, { count: 0 }) : (byName.get(name) ?? others)
  if (++namesakes.count === 1) namesakes.place = Readers.place()
  return namesakes
}

export const placeOf = (name: string): string | undefined => registry.byName.get(name)?.place
