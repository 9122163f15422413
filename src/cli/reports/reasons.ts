/** Explains why reads missed and why loads stored nothing, and breaks a store's counts down by these reasons. Pure. */
import type { MissReason, NotStoredReason } from "../../cache/stats/Reasons.ts"
import type { StoreSummary } from "./StoreSummary.ts"

const ofReads: Readonly<Record<"hit" | MissReason, string>> = {
  hit: "the cache has answered",
  absent: "there was no entry: none was stored, or it was deleted, evicted, or dropped after its TTL",
  expired: "the entry's TTL had passed",
  invalidated: "a tag of the entry was expired or evicted, the store was cleared, or the key was marked stale",
  version: "the entry was for another schema or version, or another program had written it",
  undecodable: "the entry did not fit the schema",
  key: "a key of the call did not fit the store's schema for keys",
  transaction: "the read was in a transaction",
  outage: "no server answered",
  unapplied: "the outbox had not applied the invalidations of a table that the entry had read",
  negative: "the entry was a cached failure or absence for another method",
  namespace: "the caller might work for several tenants, or had no namespace",
  off: "the cache was turned off"
}

const ofLoads: Readonly<Record<"stored" | NotStoredReason, string>> = {
  stored: "the load has left an entry",
  absent: "the loader left the key out",
  ttl: "the value's TTL was 0",
  overtaken: "the key was written, or a tag was expired, during the load",
  too_large: "the value exceeded a limit of the client or the server",
  unfit: "the value did not fit the schema, or a ttl or tags function threw",
  failed: "the load failed",
  bypassed: "the read was in a transaction, or did not ask the cache",
  outage: "no server answered",
  interrupted: "the load was interrupted",
  inner:
    "the load read a table that no outbox watches, used a cached value that was stale or a tenant's, or gained unknown or too many tags",
  refused: "the server or a wrapper did not take the entry"
}

/** One outcome of a store's reads or loads, such as `hit` or `expired`, and how often it occurred. */
export interface Part {
  readonly name: string
  readonly count: number
  /** The share of all reads or all loads, from 0 to 1. */
  readonly share: number
  /** What the reason means, in words. It is undefined for a reason that only a later release knows. */
  readonly meaning: string | undefined
  /** The index of its colour and pattern in `ghostdb ui`, the same for every store: 0 for hits and stored loads. */
  readonly look: number
}

const total = (counts: Readonly<Record<string, number>>): number =>
  Object.values(counts).reduce((sum, count) => sum + count, 0)

/** The outcomes that have occurred: `good`, the hits or stored loads, and then the `reasons` by frequency. */
const partsOf = (
  meanings: Readonly<Record<string, string>>,
  good: readonly [name: string, count: number],
  reasons: Readonly<Record<string, number>>
): ReadonlyArray<Part> => {
  const names = Object.keys(meanings)
  const all = good[1] + total(reasons)
  return [good, ...Object.entries(reasons).sort(([, a], [, b]) => b - a)]
    .filter(([, count]) => count > 0)
    .map(([name, count]) => {
      const look = names.indexOf(name)
      const known = look < 0 ? { meaning: undefined, look: names.length } : { meaning: meanings[name], look }
      return { name, count, share: count / all, ...known }
    })
}

type Counts = Pick<StoreSummary, "hits" | "getHits" | "missReasons" | "loads" | "notStored">

/** Breaks all reads of a store, those of `get` included, down into hits and the reasons for misses. */
export const readParts = ({ getHits, hits, missReasons }: Counts): ReadonlyArray<Part> =>
  partsOf(ofReads, ["hit", hits + getHits], missReasons)

/**
 * Breaks all loads of a store down into those that stored an entry and the reasons why the others did not. The list is
 * empty if no load is known to have stored nothing.
 */
export const loadParts = ({ loads, notStored }: Counts): ReadonlyArray<Part> => {
  if (total(notStored) === 0) return []
  // The count `loads` lacks the interrupted loads and the failures of `refresh`.
  const stored = loads + (notStored.interrupted ?? 0) - total(notStored)
  return partsOf(ofLoads, ["stored", Math.max(stored, 0)], notStored)
}

/** The distinct reasons among `parts` that have a known meaning, for a legend. Hits and stored loads are left out. */
export const glossary = (parts: ReadonlyArray<Part>): ReadonlyArray<Part & { readonly meaning: string }> =>
  [...new Map(parts.map((part) => [part.name, part])).values()]
    .flatMap(({ meaning, ...part }) => (meaning === undefined || part.look === 0 ? [] : [{ ...part, meaning }]))
    .sort((a, b) => a.look - b.look)
