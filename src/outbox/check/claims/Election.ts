/**
 * Decides which cache takes a declared table's notes. Whoever applies a note deletes it, so a queue can serve only one
 * cache, its holder. A layer with another cache is a guest. A `Claim` is a stored format.
 *
 * **Invariant: only the last of a claim's holders takes notes, and before it deletes one, every earlier holder has got
 * a new mark.** So a cache that gets the claim back can tell whether it has missed a change.
 *
 * For example, production checks first, and the holders are [production]. A laptop then starts, and is a guest.
 * Production stops for a deploy, so the laptop stands in: [production, laptop]. Before the laptop deletes a note,
 * {@link taking} gives production a new mark. Production returns, and the holders are [production] again at once. If its
 * mark is new, it invalidates the table, and otherwise it keeps its entries.
 */
import * as TagIds from "../../../cache/tags/TagIds.ts"
import { timeLimits } from "../../../tables/connection/TimeLimits.ts"

/** A cache that holds a claim, or has held it. The times are the database's, in milliseconds since 1970. */
export interface Holder {
  readonly cache: string
  /** A hash of the servers' addresses. It does not identify a cache, since each machine has its own `localhost`. */
  readonly address?: string | undefined
  /** Which `GhostDBMemory` it is, if any. Its layers count as running under this id, which other caches ignore. */
  readonly memory?: string | undefined
  readonly since: number
  /** When it last had a running layer, to within {@link seenInterval}. */
  readonly seen: number
  /** A text that changes when another cache has taken notes. It is one of the table's marks. */
  readonly mark?: string | undefined
}

export interface Claim {
  readonly created: number
  /** The last one holds the claim. It stands in for those before it, who get the claim back when they return. */
  readonly holders: ReadonlyArray<Holder>
  /** Whether the earlier holders have got new marks. Until then the holder deletes no note, so they lose no entry. */
  readonly isTaking: boolean
}

/** What the database says of a queue. */
export interface Found {
  readonly claim: Claim | undefined
  /** The cache to which an administrator hands the claim. */
  readonly heir: string | null
  /** The caches of the running layers that have held the claim at their last checks, with the times of those. */
  readonly running: ReadonlyArray<Pick<Holder, "cache" | "seen">>
}

/** What a layer knows beyond one queue's row. */
export interface Knowledge {
  /** The running holder of another of its queues, whose guest it is. */
  readonly host?: Holder | undefined
  /** The claim after its last check. */
  readonly claim: Claim | undefined
  /** The time of its first check. */
  readonly began: number
}

/** A layer's cache. */
export interface Claimant {
  /** The id under which it takes a claim that it has not held before. */
  readonly id: string
  readonly address: string | undefined
  /** Its {@link Holder.memory}. */
  readonly memory?: string | undefined
  /** Whether an id is one of this cache. That is undefined until the cache has answered. */
  readonly owns: (id: string) => boolean | undefined
}

/**
 * The id of all caches that live in a process. It is listed as a holder only to record that they take notes. Nobody
 * counts as running under it, so they give way to any cache on a server.
 */
export const inProcess = "in-process"

const isOwn = ({ memory, owns }: Claimant, holder: Holder) =>
  memory === undefined ? owns(holder.cache) === true : holder.memory === memory

/** The holder of a claim, if that is this cache. */
export const ownHolder = (own: Claimant, claim: Claim | undefined): Holder | undefined =>
  claim?.holders.slice(-1).find((holder) => isOwn(own, holder))

const seenInterval = 3_600_000

/**
 * Whether a former holder has been away for longer than it had been there, and for more than a restart takes. Otherwise
 * a laptop that has once come first would take the claim from production for ever.
 */
const hasLeft = ({ cache, seen, since }: Holder, now: number) =>
  cache === inProcess || now - seen > Math.max(2 * seenInterval, seen - since)

/** The most earlier holders that a claim lists. Those in the middle go, since a burst of test runs may add many. */
const maxEarlier = 7

const withNewMarks = (holders: ReadonlyArray<Holder>) => holders.map((holder) => ({ ...holder, mark: TagIds.random() }))

/**
 * A crash or a failover empties the unlogged table, so a layer puts back the claim that it remembers. Its holder also
 * does so if another cache has made a new one meanwhile.
 */
const restored = (stored: Claim | undefined, remembered: Claim | undefined, own: Claimant) => {
  if (stored === undefined || remembered === undefined || stored.created <= remembered.created)
    return stored ?? remembered
  const wasHolder = ownHolder(own, remembered) !== undefined
  const isForeign = !stored.holders.some(({ cache }) => own.owns(cache))
  return wasHolder && isForeign ? { ...remembered, holders: withNewMarks(remembered.holders) } : stored
}

/** The claim after a layer's check. It is the same object if nothing changes. */
export const next = (found: Found, claimant: Claimant, now: number, known: Knowledge): Claim => {
  const { address, id, memory, owns } = claimant
  const { heir, running } = found
  const newcomer = { cache: id, address, memory, since: now, seen: now }
  const claim = restored(found.claim, known.claim, claimant)
  // The first holder has no mark, so the entries from before there were claims stay valid. A preview declares a new
  // table before production does, so a guest only stands in for its host.
  const hosts = known.host === undefined ? [] : [known.host]
  if (claim === undefined) return { created: now, holders: [...withNewMarks(hosts), newcomer], isTaking: true }
  const { created, holders } = claim
  const heldBy = (holder: Holder, earlier: ReadonlyArray<Holder>): Claim => ({
    created,
    holders: [...earlier.toSpliced(maxEarlier - 1, earlier.length - maxEarlier), holder],
    isTaking: earlier.length === 0
  })

  const at = holders.findLastIndex((holder) => isOwn(claimant, holder))
  const own = holders[at]
  const self = own === undefined ? { ...newcomer, mark: TagIds.random() } : { ...own, address, seen: now }
  if (heir !== null && owns(heir)) return heldBy({ ...self, cache: heir }, [])
  if (own !== undefined && at === holders.length - 1)
    return now - own.seen < seenInterval ? claim : { ...claim, holders: holders.with(at, self) }
  if (own !== undefined && !hasLeft(own, now)) return heldBy(self, holders.slice(0, at))
  if (holders.some(({ cache }) => owns(cache) === undefined)) return claim

  const hasRunSince = ({ cache }: Holder, time: number) => running.some((one) => one.cache === cache && one.seen > time)
  const isFree = !holders.slice(-1).some((holder) => hasRunSince(holder, -Infinity))
  if (id === inProcess) {
    // Another GhostDBMemory keeps the claim only while it reports, since a successor never has its id. It is replaced,
    // so that a row of such caches pushes none on a server from the list.
    const isKept = running.some(({ cache, seen }) => cache === holders.at(-1)?.memory && seen > now - timeLimits.claim)
    return isFree && !isKept
      ? heldBy(
          self,
          holders.filter(({ cache }) => cache !== inProcess)
        )
      : claim
  }

  // A cache that was emptied while none of its layers ran has lost its id. It succeeds the holder at its address,
  // and does not wait for the long `pollInterval` of a layer that may have been killed before this one began.
  const others = holders.filter((holder) => holder !== own && (hasRunSince(holder, -Infinity) || !hasLeft(holder, now)))
  const place = others.findLastIndex((holder) => address !== undefined && holder.address === address)
  const former = others[place]
  if (former !== undefined && !hasRunSince(former, Math.min(now - timeLimits.claim, known.began)))
    return heldBy({ ...self, since: former.since }, others.slice(0, place + 1))
  return isFree ? heldBy({ ...self, since: now }, others) : claim
}

/** The first of these queues' holders that runs, and is known to be another cache. */
export const hostIn = (all: Iterable<Found>, { owns }: Claimant): Holder | undefined =>
  [...all].flatMap(({ claim, running }) =>
    (claim?.holders.slice(-1) ?? []).filter(
      ({ cache }) => owns(cache) === false && running.some((one) => one.cache === cache)
    )
  )[0]

/** The claim once its holder is about to delete notes. */
export const taking = (claim: Claim): Claim => {
  if (claim.isTaking) return claim
  return {
    ...claim,
    holders: [...withNewMarks(claim.holders.slice(0, -1)), ...claim.holders.slice(-1)],
    isTaking: true
  }
}
