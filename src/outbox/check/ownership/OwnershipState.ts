/**
 * What a running `Outbox.layer` knows of the owners of its queues, as an immutable value with its transitions. Each
 * table of `Outbox.table` has a queue of change records, which triggers write for changed rows, and only one cache, its
 * owner, may delete them. `Election.ts` chooses the owner, and `Negotiator.ts` has the queries and the waits. The
 * database names an owner by a random id, which is stored in that cache, so the layer asks its cache whether it has the
 * id.
 */
import * as Election from "./Election.ts"

/** Which queues a layer's cache owns, and which it does not. */
export interface Standing {
  /** The ownership epoch, which grows with each change of an owner. Without one, any layer takes records. */
  readonly epoch: string | undefined
  /** The queues whose records the layer leaves alone, because they may be another cache's. */
  readonly unowned: ReadonlyArray<string>
  /** The queues that it owns, but for which it has not yet announced that it deletes records. */
  readonly unannounced: ReadonlyArray<string>
  /** Its entry as the owner, for each queue that it owns. */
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
  /** What the cache had said of the ids in `found` at the last proposal. */
  readonly cacheAnswers: string
}

/** The result of the function in `OwnershipTables.ts`. */
export interface Answer {
  readonly epoch: string
  readonly now: number
  readonly queues: Readonly<Record<string, Election.Found>> | null
}

/** COMPAT(0.9.0, data): The migration of that release makes no ownership table. */
export const withoutOwnership: Standing = { epoch: undefined, unowned: [], unannounced: [], held: new Map() }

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
  const all = [...found.values()].flatMap(({ claim: ownership, heir }) => [
    ...(ownership?.holders.map(({ cache }) => cache) ?? []),
    heir
  ])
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

/**
 * The outbox has an ownership table. Until it has read that, the layer owns nothing, under an epoch that no outbox has.
 */
export const installed = (self: OwnershipState, queues: ReadonlyArray<string>): OwnershipState =>
  self.standing.epoch === undefined ? { ...self, standing: { ...withoutOwnership, epoch: "", unowned: queues } } : self

/** The database has answered. The layer owns a queue only once its cache has said that it is the owner. */
export const read = (self: OwnershipState, answer: Answer, queues: ReadonlyArray<string>): OwnershipState => {
  const found = new Map(queues.map((queue) => [queue, answer.queues?.[queue] ?? withoutOwner]))
  const standing = standingOf(
    self,
    answer.epoch,
    new Map([...found].map(([queue, { claim: ownership }]) => [queue, ownership]))
  )
  return { ...self, standing, found, began: Math.min(self.began, answer.now) }
}

/** The cache has answered, or the layer no longer waits for it. */
export const asked = (self: OwnershipState): OwnershipState => ({ ...self, cacheAnswers: cacheAnswersOf(self) })

/**
 * The state once the database has the ownerships that the layer wants. It will delete records of the queues in `taken`.
 */
export const wanted = (self: OwnershipState, { epoch, now }: Answer, taken: ReadonlyArray<string>): OwnershipState => {
  const { began, own } = self
  const [otherOwner, agreed] = [Election.otherOwnerIn(self.found.values(), own), new Map<string, Election.Ownership>()]
  for (const [queue, found] of self.found) {
    const ownership = Election.next(found, own, now, { remembered: self.agreed.get(queue), began, otherOwner })
    agreed.set(
      queue,
      taken.includes(queue) && Election.asOwner(own, ownership) ? Election.taking(ownership) : ownership
    )
  }
  return { ...self, agreed, standing: standingOf(self, epoch, agreed) }
}

/** The ownerships that differ from the database's. */
export const changesOf = ({ agreed, found }: OwnershipState): ReadonlyArray<readonly [string, Election.Ownership]> =>
  [...agreed].filter(([queue, ownership]) => ownership !== found.get(queue)?.claim)

/** The id under which the layer counts as running, for each queue that it owns. Nobody runs as `inProcess`. */
export const heldIds = ({ own, standing }: OwnershipState): Readonly<Record<string, string>> => {
  const ids = [...standing.held].map(([queue, { cache }]) => [queue, own.memory ?? cache])
  return Object.fromEntries(ids.filter(([, id]) => id !== Election.inProcess))
}

/** The queues that the layer certainly does not own, since the cache has answered for all their owners. */
export const certainlyUnowned = ({ found, own, standing }: OwnershipState): ReadonlyArray<string> =>
  standing.unowned.filter((queue) =>
    found.get(queue)?.claim?.holders.every(({ cache }) => own.owns(cache) !== undefined)
  )

/** Whether a non-owner's cache has told something new since the last proposal. */
export const isOutdated = (self: OwnershipState): boolean =>
  self.standing.unowned.length > 0 && cacheAnswersOf(self) !== self.cacheAnswers
