/**
 * What a running `Outbox.layer` knows of the owners of its queues, as an immutable value with its transitions. Each
 * table of `Outbox.table` has a queue of change records, which triggers write for changed rows, and only one cache, its
 * owner, may delete them. The database has an `Ownership` for each queue (stored as `claim`), whose `holders` are the
 * earlier owners and then the current one. Its `heir` is the cache that an administrator has named as the next owner.
 * Before an owner deletes records, it **announces** that in the ownership (`isTaking`), so that an earlier owner which
 * gets the queue back can tell that it has missed changes.
 *
 * The database names a cache by a random id, which is stored in that cache, so only the cache can tell whether an id is
 * its own. A layer therefore repeats three steps until the database agrees (`Negotiator.ts`): it reads the ownerships
 * ({@link onDatabaseAnswer}), asks its cache which of their ids are stored there ({@link onCacheAnswer}), and proposes
 * the next ownerships ({@link withProposal}). `Election.ts` chooses those: mainly, a cache keeps its queue while it has
 * a running layer, and otherwise another cache stands in until it returns.
 */
import * as Election from "./Election.ts"

/** Which queues a layer's cache owns, and which it does not. */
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
  /** The database's last answer for each queue: its ownership, its heir, and its owners' `running` layers. */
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
export const idsIn = ({ rows }: OwnershipState): ReadonlyArray<string> => {
  const all = [...rows.values()].flatMap(({ claim, heir }) => [
    ...(claim?.holders.map(({ cache }) => cache) ?? []),
    heir
  ])
  return [...new Set(all)].filter((id): id is string => id !== null && id !== Election.inProcess)
}

const cacheAnswersOf = (self: OwnershipState) => idsIn(self).map(self.ownCache.owns).join()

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
  // If another running cache owns one of this layer's queues, this cache only stands in for it in a new queue.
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
 * For each owned queue, the id under which the layer tells the database that the owner is still running. `inProcess` is
 * never reported, so that a cache inside a process gives way to any cache on a server. The in-memory cache
 * `GhostDBMemory` reports under a second id, `memory`, which only other caches of its kind heed.
 */
export const runningIds = ({ ownCache, ownerStatus }: OwnershipState): Readonly<Record<string, string>> => {
  const ids = [...ownerStatus.held].map(([queue, { cache }]) => [queue, ownCache.memory ?? cache])
  return Object.fromEntries(ids.filter(([, id]) => id !== Election.inProcess))
}

/** The queues that the layer certainly does not own, since the cache has answered for all their owners. */
export const certainlyUnowned = ({ rows, ownCache, ownerStatus }: OwnershipState): ReadonlyArray<string> =>
  ownerStatus.unowned.filter((queue) =>
    rows.get(queue)?.claim?.holders.every(({ cache }) => ownCache.owns(cache) !== undefined)
  )

/** Whether the layer lacks a queue, and its cache has since answered for an id, so that it should negotiate again. */
export const isOutdated = (self: OwnershipState): boolean =>
  self.ownerStatus.unowned.length > 0 && cacheAnswersOf(self) !== self.cacheAnswers
