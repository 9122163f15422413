/**
 * Decides which cache owns a table's queue of change records, which triggers write for changed rows. Whoever
 * invalidates a record's entries deletes it, so a queue can serve only one cache. A running `Outbox.layer` with another
 * cache is a non-owner, and reads the table from the database.
 *
 * **Invariant: only the last of a queue's listed owners takes records, and before it deletes one, every earlier owner
 * has got a new fingerprint**, a random text. So a cache that gets the queue back can tell that it has missed changes.
 *
 * For example, production checks first, and the owners are [production]. A laptop then starts, and is a non-owner.
 * Production stops for a deploy, so the laptop stands in: [production, laptop]. Before the laptop deletes a record,
 * {@link announceDeletes} gives production a new fingerprint. Production returns, and the owners are [production] again
 * at once. If its fingerprint is new, it invalidates the table, and otherwise it keeps its entries.
 *
 * A cache is known by a random id that is stored in it, so a cache that is emptied may lose its id. A **check** is a
 * layer's periodic look at the database, in which it also reports there as running.
 *
 * The database keeps each `Ownership` in an unlogged table, which a crash or a failover empties. Its JSON is a stored
 * format, in which it is called a `claim`, the owners `holders`, and a fingerprint `mark`.
 */
import * as TagIds from "../../../cache/tags/TagIds.ts"
import { timeLimits } from "../../../tables/connection/TimeLimits.ts"

/** A cache that owns a queue, or has owned it. The times are the database's, in milliseconds since 1970. */
export interface Owner {
  readonly cache: string
  /** A hash of the servers' addresses. It does not identify a cache, since each machine has its own `localhost`. */
  readonly address?: string | undefined
  /** The random id of a `GhostDBMemory`. Its layers report as running under it, which only other such caches heed. */
  readonly memory?: string | undefined
  readonly since: number
  /** When it last had a running layer, to within {@link seenInterval}. */
  readonly seen: number
  /** Its fingerprint, which changes when another cache has taken records. */
  readonly mark?: string | undefined
}

export interface Ownership {
  readonly created: number
  /** The last one owns the queue. It stands in for those before it, who get the queue back when they return. */
  readonly holders: ReadonlyArray<Owner>
  /** Whether the owner has announced that it deletes records, which gives the earlier owners new fingerprints. */
  readonly isTaking: boolean
}

/** What the database says of a queue. */
export interface QueueRow {
  readonly claim: Ownership | undefined
  /** The id of the cache to which an administrator hands the queue, by an `update` of this column. */
  readonly heir: string | null
  /** The running layers that owned the queue at their last check: the id of each one's cache, and that check's time. */
  readonly running: ReadonlyArray<Pick<Owner, "cache" | "seen">>
}

/** What a layer knows beyond one queue's row. */
interface LayerHistory {
  /** Another cache that is running, and owns another of the layer's queues. */
  readonly otherOwner?: Owner | undefined
  /** The queue's ownership as of the layer's last check. */
  readonly remembered: Ownership | undefined
  /** The time of the layer's first check. */
  readonly began: number
}

export interface LayerCache {
  /** The id under which it takes a queue that it has not owned before. */
  readonly id: string
  readonly address: string | undefined
  readonly memory?: string | undefined
  /** Whether an id is one of this cache. That is undefined until the cache has answered. */
  readonly owns: (id: string) => boolean | undefined
}

/**
 * The one id of all caches that live inside a process. It is listed as an owner only to show that they delete records.
 * No layer reports as running under it, so such a cache gives way to any cache on a server.
 */
export const inProcess = "in-process"

const isOwn = ({ memory, owns }: LayerCache, owner: Owner) =>
  memory === undefined ? owns(owner.cache) === true : owner.memory === memory

/** The owner of a queue, if that is this cache. */
export const asOwner = (own: LayerCache, ownership: Ownership | undefined): Owner | undefined =>
  ownership?.holders.slice(-1).find((owner) => isOwn(own, owner))

const seenInterval = 3_600_000

/**
 * Whether a former owner has been away for longer than it had been there, and for more than a restart takes. Otherwise
 * a laptop that has once come first would take the queue from production for ever.
 */
const hasLeft = ({ cache, seen, since }: Owner, now: number) =>
  cache === inProcess || now - seen > Math.max(2 * seenInterval, seen - since)

/** The most earlier owners that are listed. Those in the middle are dropped, since test runs may add many. */
const maxEarlier = 7

const withNewFingerprints = (holders: ReadonlyArray<Owner>) =>
  holders.map((owner) => ({ ...owner, mark: TagIds.random() }))

/**
 * Puts back the ownership that a layer remembers, if the database has lost it. A layer whose cache was the owner does
 * so even if another cache has created a new ownership meanwhile.
 */
const restored = (stored: Ownership | undefined, remembered: Ownership | undefined, own: LayerCache) => {
  if (stored === undefined || remembered === undefined || stored.created <= remembered.created)
    return stored ?? remembered
  const wasOwner = asOwner(own, remembered) !== undefined
  const isForeign = !stored.holders.some(({ cache }) => own.owns(cache))
  return wasOwner && isForeign ? { ...remembered, holders: withNewFingerprints(remembered.holders) } : stored
}

/** The ownership in which `owner` follows these earlier owners. Without any, nobody needs an announcement. */
const ownedBy = ({ created }: Ownership, owner: Owner, earlier: ReadonlyArray<Owner>): Ownership => ({
  created,
  holders: [...earlier.toSpliced(maxEarlier - 1, Math.max(earlier.length - maxEarlier, 0)), owner],
  isTaking: earlier.length === 0
})

const hasRunSince = ({ running }: QueueRow, id: string | undefined, time: number) =>
  running.some(({ cache, seen }) => cache === id && seen > time)

const isRunning = (row: QueueRow, owner: Owner | undefined) => hasRunSince(row, owner?.cache, -Infinity)

/**
 * A cache inside a process takes a queue whose owner does not run. A `GhostDBMemory` ends with its process, and never
 * returns. So it keeps the queue from another only while it reports as running, and is then dropped from the list, so
 * that a series of such caches pushes out no cache on a server.
 */
const takeOverInProcess = (row: QueueRow, ownership: Ownership, candidate: Owner, now: number) => {
  const current = ownership.holders.at(-1)
  if (isRunning(row, current) || hasRunSince(row, current?.memory, now - timeLimits.ownership)) return ownership
  const onServers = ownership.holders.filter(({ cache }) => cache !== inProcess)
  return ownedBy(ownership, candidate, onServers)
}

/**
 * A cache that was emptied while none of its layers ran has lost its id. So it takes the place of one of the `others`
 * with the same address, if that has made no check after `time`. It may still count as running, since a killed layer
 * does so for its whole `pollInterval`.
 */
const replaceEmptied = (
  row: QueueRow,
  ownership: Ownership,
  candidate: Owner,
  others: ReadonlyArray<Owner>,
  time: number
) => {
  const at = others.findLastIndex(({ address }) => address !== undefined && address === candidate.address)
  const emptied = others[at]
  if (emptied === undefined || hasRunSince(row, emptied.cache, time)) return undefined
  return ownedBy(ownership, { ...candidate, since: emptied.since }, others.slice(0, at + 1))
}

/**
 * The ownership after a layer's check, which is the same object if nothing changes. The cache stays or becomes the
 * owner if it is the `heir`, is listed and has not left, replaces an emptied cache, or finds no owner running.
 */
export const next = (row: QueueRow, ownCache: LayerCache, now: number, known: LayerHistory): Ownership => {
  const { address, id, memory, owns: isOwnId } = ownCache
  const newcomer = { cache: id, address, memory, since: now, seen: now }
  const ownership = restored(row.claim, known.remembered, ownCache)
  if (ownership === undefined) {
    // The first owner has no fingerprint, so the entries from before queues had owners stay valid. A preview deploy may
    // declare a new table before production does, so it only stands in for the owner of its other queues.
    const earlier = known.otherOwner === undefined ? [] : withNewFingerprints([known.otherOwner])
    return { created: now, holders: [...earlier, newcomer], isTaking: true }
  }

  // `listed` is this cache's entry among the owners, if it has one, and `candidate` the entry that it would get now.
  const { holders } = ownership
  const at = holders.findLastIndex((owner) => isOwn(ownCache, owner))
  const listed = holders[at]
  const candidate = listed === undefined ? { ...newcomer, mark: TagIds.random() } : { ...listed, address, seen: now }
  // The heir gets the queue for good.
  if (row.heir !== null && isOwnId(row.heir)) return ownedBy(ownership, { ...candidate, cache: row.heir }, [])
  // The current owner only renews its `seen`.
  if (listed !== undefined && at === holders.length - 1)
    return now - listed.seen < seenInterval ? ownership : { ...ownership, holders: holders.with(at, candidate) }
  // An earlier owner that is back in time drops those who have stood in for it.
  if (listed !== undefined && !hasLeft(listed, now)) return ownedBy(ownership, candidate, holders.slice(0, at))
  // Until the cache has said which of the listed ids are its own, it takes the queue from nobody.
  if (holders.some(({ cache }) => isOwnId(cache) === undefined)) return ownership
  if (id === inProcess) return takeOverInProcess(row, ownership, candidate, now)

  const others = holders.filter((owner) => owner !== listed && (isRunning(row, owner) || !hasLeft(owner, now)))
  const replaced = replaceEmptied(row, ownership, candidate, others, Math.min(now - timeLimits.ownership, known.began))
  if (replaced !== undefined) return replaced
  return isRunning(row, holders.at(-1)) ? ownership : ownedBy(ownership, { ...candidate, since: now }, others)
}

/** The first of these queues' owners that runs, and is known to be another cache. */
export const otherOwnerIn = (all: Iterable<QueueRow>, { owns }: LayerCache): Owner | undefined =>
  [...all].flatMap(({ claim: ownership, running }) =>
    (ownership?.holders.slice(-1) ?? []).filter(
      ({ cache }) => owns(cache) === false && running.some((one) => one.cache === cache)
    )
  )[0]

/** Announces that the owner is about to delete records, by giving all earlier owners new fingerprints. */
export const announceDeletes = (ownership: Ownership): Ownership => {
  if (ownership.isTaking) return ownership
  return {
    ...ownership,
    holders: [...withNewFingerprints(ownership.holders.slice(0, -1)), ...ownership.holders.slice(-1)],
    isTaking: true
  }
}
