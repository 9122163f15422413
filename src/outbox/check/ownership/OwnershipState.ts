/**
 * What a running `Outbox.layer` knows of the owners of its queues, as an immutable value with its transitions. Each
 * table of `Outbox.table` has a queue of change records, which triggers write for changed rows, and only one cache, its
 * owner, may delete them. The database has an `Ownership` for each queue (stored as `claim`), whose `holders` are the
 * earlier owners and then the current one. Its `heir` is the cache that an administrator has named as the next owner.
 *
 * The database names a cache by a random id, which is stored in that cache. So `Negotiator.ts` reads the ownerships
 * ({@link onDatabaseAnswer}), asks its cache which of the ids it has ({@link onCacheAnswer}), and proposes the
 * ownerships that `Election.ts` chooses ({@link withProposal}), until the database agrees.
 */
import * as Election from "./Election.ts"

/** Which queues a layer's cache owns, and which it does not. */
export interface Standing {
  /** The ownership epoch, which grows with each change of an owner. Without one, any layer takes records. */
  readonly epoch: string | undefined
  /** The queues whose records the layer leaves alone, because they may be another cache's. */
  readonly unowned: ReadonlyArray<string>
  /** The owned queues whose records it may not delete yet, since it has not announced that in the database. */
  readonly unannounced: ReadonlyArray<string>
  /** For each owned queue, this cache's entry in the list of its `holders`. */
  readonly held: ReadonlyMap<string, Election.Owner>
}

export interface OwnershipState {
  readonly own: Election.LayerCache
  readonly standing: Standing
  /** The database's last answer for each queue. */
  readonly found: ReadonlyMap<string, Election.Found>
  /** The ownerships with which the layer has last agreed. It puts them back after a crash of the database. */
  readonly agreed: ReadonlyMap<string, Election.Ownership>
  /** The database's time at its first answer. */
  readonly began: number
  /** Which of the ids in `found` were this cache's at the last call of {@link onCacheAnswer}, joined for comparison. */
  readonly cacheAnswers: string
}

/** The result of the database's function that reads and changes the ownerships. */
export interface Answer {
  readonly epoch: string
  readonly now: number
  readonly queues: Readonly<Record<string, Election.Found>> | null
}

/** COMPAT(0.9.0, data): The migration of that release makes no ownership table. */
export const withoutOwnership: Standing = { epoch: undefined, unowned: [], unannounced: [], held: new Map() }

/** No database has this epoch, so no record is deleted under it. */
const unknownEpoch = ""

const withoutOwner: Election.Found = { claim: undefined, heir: null, running: [] }

const standingOf = (
  { own }: OwnershipState,
  epoch: string,
  ownerships: ReadonlyMap<string, Election.Ownership | undefined>
) => {
  const held = new Map<string, Election.Owner>()
  for (const [queue, ownership] of ownerships) {
    const owner = Election.asOwner(own, ownership)
    if (owner !== undefined) held.set(queue, owner)
  }
  const unowned = [...ownerships.keys()].filter((queue) => !held.has(queue))
  return { epoch, unowned, unannounced: [...held.keys()].filter((queue) => !ownerships.get(queue)?.isTaking), held }
}

/** The ids of the caches on servers that the ownerships name. */
export const idsIn = ({ found }: OwnershipState): ReadonlyArray<string> => {
  const all = [...found.values()].flatMap(({ claim, heir }) => [...(claim?.holders.map(({ cache }) => cache) ?? []), heir])
  return [...new Set(all)].filter((id): id is string => id !== null && id !== Election.inProcess)
}

const cacheAnswersOf = (self: OwnershipState) => idsIn(self).map(self.own.owns).join()

export const initial = (own: Election.LayerCache): OwnershipState => ({
  own,
  standing: withoutOwnership,
  found: new Map(),
  agreed: new Map(),
  began: Infinity,
  cacheAnswers: ""
})

/** The outbox has no ownership table, or the layer's role may not use it. */
export const absent = (self: OwnershipState): OwnershipState => ({ ...self, standing: withoutOwnership })

/** The outbox has an ownership table. Until it has read that table, the layer owns nothing. */
export const installed = (self: OwnershipState, queues: ReadonlyArray<string>): OwnershipState =>
  self.standing.epoch === undefined ? { ...self, standing: { ...withoutOwnership, epoch: unknownEpoch, unowned: queues } } : self

/** The database has answered. The layer owns a queue only once its cache has said that it is the owner. */
export const read = (self: OwnershipState, answer: Answer, queues: ReadonlyArray<string>): OwnershipState => {
  const found = new Map(queues.map((queue) => [queue, answer.queues?.[queue] ?? withoutOwner]))
  const standing = standingOf(self, answer.epoch, new Map([...found].map(([queue, { claim }]) => [queue, claim])))
  return { ...self, standing, found, began: Math.min(self.began, answer.now) }
}

/** The cache has answered, or the layer no longer waits for it. */
export const asked = (self: OwnershipState): OwnershipState => ({ ...self, cacheAnswers: cacheAnswersOf(self) })

/** The state if the database accepts what the layer proposes, which announces deletes in the queues `toAnnounce`. */
export const wanted = (self: OwnershipState, { epoch, now }: Answer, taken: ReadonlyArray<string>): OwnershipState => {
  const { began, own } = self
  const [otherOwner, agreed] = [Election.otherOwnerIn(self.found.values(), own), new Map<string, Election.Ownership>()]
  for (const [queue, found] of self.found) {
    const ownership = Election.next(found, own, now, { remembered: self.agreed.get(queue), began, otherOwner })
    const announces = taken.includes(queue) && Election.asOwner(own, ownership)
    agreed.set(queue, announces ? Election.taking(ownership) : ownership)
  }
  return { ...self, agreed, standing: standingOf(self, epoch, agreed) }
}

/** The ownerships that differ from the database's. */
export const changesOf = ({ agreed, found }: OwnershipState): ReadonlyArray<readonly [string, Election.Ownership]> =>
  [...agreed].filter(([queue, ownership]) => ownership !== found.get(queue)?.claim)

/**
 * For each owned queue, the id under which the layer reports that it runs. Caches inside a process all have the id
 * `inProcess`, which is never reported, but a `GhostDBMemory` has an id of its own, `memory`.
 */
export const heldIds = ({ own, standing }: OwnershipState): Readonly<Record<string, string>> => {
  const ids = [...standing.held].map(([queue, { cache }]) => [queue, own.memory ?? cache])
  return Object.fromEntries(ids.filter(([, id]) => id !== Election.inProcess))
}

/** The queues that the layer certainly does not own, since the cache has answered for all their owners. */
export const certainlyUnowned = ({ found, own, standing }: OwnershipState): ReadonlyArray<string> =>
  standing.unowned.filter((queue) =>
    found.get(queue)?.claim?.holders.every(({ cache }) => own.owns(cache) !== undefined)
  )

/** Whether the layer lacks a queue, and its cache has since answered for an id, so that it should negotiate again. */
export const isOutdated = (self: OwnershipState): boolean =>
  self.standing.unowned.length > 0 && cacheAnswersOf(self) !== self.cacheAnswers
