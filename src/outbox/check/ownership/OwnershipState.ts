/**
 * What a running `Outbox.layer` knows of who owns its queues, as an immutable value with its transitions. Each table of
 * `Outbox.table` has a queue of change records, which triggers write for changed rows. Say production and a laptop use
 * one database, each with its own cache. Whoever invalidates a record's entries deletes it, so the queue can serve only
 * one cache, its **owner**. While production is down and the laptop's cache "b" has taken over, the queue's row is:
 *
 *     { claim: { holders: [{ cache: "a" }, { cache: "b" }], isTaking: false }, heir: null, running: [{ cache: "b" }] }
 *
 * `claim` is the stored name of the ownership, and its last holder is the owner. Before "b" deletes a record, it
 * **announces** that by `isTaking`, so that "a" can tell on its return that it has missed changes. An administrator
 * can name the next owner as `heir`.
 *
 * "a" and "b" stand for random ids, which are stored in the caches, so only a cache can tell whether an id is its own.
 * A layer therefore repeats three steps until the database agrees: it reads the rows ({@link onDatabaseAnswer}), asks
 * its cache about their ids ({@link onCacheAnswer}), and proposes the next ownerships ({@link withProposal}).
 */
import * as Election from "./Election.ts"

export interface OwnerStatus {
  /**
   * A counter in the database that grows with each change of an owner. A delete of records does nothing unless it names
   * the current epoch. It is undefined without an ownership table, and any layer may then delete records.
   */
  readonly epoch: string | undefined
  /** The queues whose records the layer leaves alone, because they may be another cache's. */
  readonly unowned: ReadonlyArray<string>
  /** The owned queues whose records it may not delete yet, since it has not announced that in the database. */
  readonly unannounced: ReadonlyArray<string>
  /** For each owned queue, this cache's entry in the list of its `holders`. */
  readonly held: ReadonlyMap<string, Election.Owner>
}

export interface OwnershipState {
  /** The layer's cache. `owns(id)` says whether the id is this cache's, or undefined until the cache has answered. */
  readonly ownCache: Election.LayerCache
  readonly ownerStatus: OwnerStatus
  readonly rows: ReadonlyMap<string, Election.QueueRow>
  /** The ownerships with which the layer has last agreed. It puts them back after a crash of the database. */
  readonly agreed: ReadonlyMap<string, Election.Ownership>
  /** The database's time at its first answer. An owner that has not reported since then may have been killed. */
  readonly began: number
  /** Which of the ids in `rows` were this cache's at the last call of {@link onCacheAnswer}, joined for comparison. */
  readonly cacheAnswers: string
}

/** The result of the database's function that reads and changes the ownerships. */
export interface Answer {
  readonly epoch: string
  readonly now: number
  readonly queues: Readonly<Record<string, Election.QueueRow>> | null
}

/** COMPAT(0.9.0, data): The migration of that release makes no ownership table. */
export const withoutOwnership: OwnerStatus = { epoch: undefined, unowned: [], unannounced: [], held: new Map() }

/** No database has this epoch, so no record is deleted under it. */
const unknownEpoch = ""

const emptyRow: Election.QueueRow = { claim: undefined, heir: null, running: [] }

const ownerStatusOf = (
  { ownCache }: OwnershipState,
  epoch: string,
  ownerships: ReadonlyMap<string, Election.Ownership | undefined>
) => {
  const held = new Map<string, Election.Owner>()
  for (const [queue, ownership] of ownerships) {
    const owner = Election.asOwner(ownCache, ownership)
    if (owner !== undefined) held.set(queue, owner)
  }
  const unowned = [...ownerships.keys()].filter((queue) => !held.has(queue))
  return { epoch, unowned, unannounced: [...held.keys()].filter((queue) => !ownerships.get(queue)?.isTaking), held }
}

/** The ids to ask the cache about: all owners and heirs, except `inProcess`, the id of any cache inside a process. */
export const listedIds = ({ rows }: OwnershipState): ReadonlyArray<string> => {
  const all = [...rows.values()].flatMap(({ claim, heir }) => [
    ...(claim?.holders.map(({ cache }) => cache) ?? []),
    heir
  ])
  return [...new Set(all)].filter((id): id is string => id !== null && id !== Election.inProcess)
}

const cacheAnswersOf = (self: OwnershipState) => listedIds(self).map(self.ownCache.owns).join()

export const initial = (ownCache: Election.LayerCache): OwnershipState => ({
  ownCache,
  ownerStatus: withoutOwnership,
  rows: new Map(),
  agreed: new Map(),
  began: Infinity,
  cacheAnswers: ""
})

/** The outbox has no ownership table, or the layer's role may not use it. */
export const onNoTable = (self: OwnershipState): OwnershipState => ({ ...self, ownerStatus: withoutOwnership })

/** The outbox has an ownership table. Until it has read that table, the layer owns nothing. */
export const onTableFound = (self: OwnershipState, queues: ReadonlyArray<string>): OwnershipState =>
  self.ownerStatus.epoch === undefined
    ? { ...self, ownerStatus: { ...withoutOwnership, epoch: unknownEpoch, unowned: queues } }
    : self

/** The database has answered. The layer owns a queue only once its cache has said that it is the owner. */
export const onDatabaseAnswer = (
  self: OwnershipState,
  answer: Answer,
  queues: ReadonlyArray<string>
): OwnershipState => {
  const rows = new Map(queues.map((queue) => [queue, answer.queues?.[queue] ?? emptyRow]))
  const ownerStatus = ownerStatusOf(self, answer.epoch, new Map([...rows].map(([queue, { claim }]) => [queue, claim])))
  return { ...self, ownerStatus, rows, began: Math.min(self.began, answer.now) }
}

/** The cache has answered, or the layer no longer waits for it. */
export const onCacheAnswer = (self: OwnershipState): OwnershipState => ({ ...self, cacheAnswers: cacheAnswersOf(self) })

/**
 * Chooses the next ownership of each queue, and gives the state for the case that the database accepts them. Deletes
 * are announced in those queues of `toAnnounce` that this cache then owns.
 */
export const withProposal = (
  self: OwnershipState,
  { epoch, now }: Answer,
  toAnnounce: ReadonlyArray<string>
): OwnershipState => {
  const { began, ownCache } = self
  // A queue without an owner lists this other cache first, so that it can take that queue over too.
  const otherOwner = Election.otherOwnerIn(self.rows.values(), ownCache)
  const agreed = new Map<string, Election.Ownership>()
  for (const [queue, row] of self.rows) {
    const ownership = Election.next(row, ownCache, now, { remembered: self.agreed.get(queue), began, otherOwner })
    const announces = toAnnounce.includes(queue) && Election.asOwner(ownCache, ownership)
    agreed.set(queue, announces ? Election.announceDeletes(ownership) : ownership)
  }
  return { ...self, agreed, ownerStatus: ownerStatusOf(self, epoch, agreed) }
}

/** The ownerships that differ from the database's. */
export const changesOf = ({ agreed, rows }: OwnershipState): ReadonlyArray<readonly [string, Election.Ownership]> =>
  [...agreed].filter(([queue, ownership]) => ownership !== rows.get(queue)?.claim)

/**
 * For each owned queue, the id under which the layer tells the database that the owner is still running. All caches
 * inside a process have the id `inProcess`, which is never reported, so that they give way to any cache on a server.
 * Among them, `GhostDBMemory` reports a second id of its own, `memory`, which only other caches of its kind heed.
 */
export const idsByOwnedQueue = ({ ownCache, ownerStatus }: OwnershipState): Readonly<Record<string, string>> => {
  const ids = [...ownerStatus.held].map(([queue, { cache }]) => [queue, ownCache.memory ?? cache])
  return Object.fromEntries(ids.filter(([, id]) => id !== Election.inProcess))
}

/** The queues that the layer certainly does not own, since the cache has answered for all their owners. */
export const certainlyUnowned = ({ rows, ownCache, ownerStatus }: OwnershipState): ReadonlyArray<string> =>
  ownerStatus.unowned.filter((queue) =>
    rows.get(queue)?.claim?.holders.every(({ cache }) => ownCache.owns(cache) !== undefined)
  )

/** Whether the layer lacks a queue, and its cache has since answered for an id, so that it should negotiate again. */
export const shouldRenegotiate = (self: OwnershipState): boolean =>
  self.ownerStatus.unowned.length > 0 && cacheAnswersOf(self) !== self.cacheAnswers
