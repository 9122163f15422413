/**
 * What a layer knows of its claims as an immutable record, and all its transitions. The queries and the waits around
 * them are in `Negotiator.ts`.
 */
import * as Election from "./Election.ts"

/** What the claims mean for one layer: whose notes it may take, and where it is a guest. */
export interface Standing {
  /** The epoch of the claims from which this follows. It is undefined if there are none, and any layer takes notes. */
  readonly epoch: string | undefined
  /** The queues whose notes the layer leaves alone, because they may be another cache's. */
  readonly guests: ReadonlyArray<string>
  /** The queues that it holds, but of which it has not yet recorded that it takes notes. */
  readonly unrecorded: ReadonlyArray<string>
  /** The holder of each queue that it holds. */
  readonly held: ReadonlyMap<string, Election.Holder>
}

export interface ClaimState {
  readonly own: Election.Claimant
  readonly standing: Standing
  /** The database's last answer for each queue. */
  readonly found: ReadonlyMap<string, Election.Found>
  /** The claims with which the layer has last agreed. It puts them back after a crash of the database. */
  readonly agreed: ReadonlyMap<string, Election.Claim>
  /** The database's time at its first answer. */
  readonly began: number
  /** What the cache had said of the ids in `found` at the last proposal. */
  readonly cacheAnswers: string
}

/** The result of the function in `ClaimTables.ts`. */
export interface Answer {
  readonly epoch: string
  readonly now: number
  readonly queues: Readonly<Record<string, Election.Found>> | null
}

/** COMPAT(0.9.0, data): The migration of that release makes no claims. */
export const withoutClaims: Standing = { epoch: undefined, guests: [], unrecorded: [], held: new Map() }

const unclaimed: Election.Found = { claim: undefined, heir: null, running: [] }

const standingOf = ({ own }: ClaimState, epoch: string, claims: ReadonlyMap<string, Election.Claim | undefined>) => {
  const held = new Map<string, Election.Holder>()
  for (const [queue, claim] of claims) {
    const holder = Election.ownHolder(own, claim)
    if (holder !== undefined) held.set(queue, holder)
  }
  const guests = [...claims.keys()].filter((queue) => !held.has(queue))
  return { epoch, guests, unrecorded: [...held.keys()].filter((queue) => !claims.get(queue)?.isTaking), held }
}

/** The ids of the caches on servers that the claims name. */
export const idsIn = ({ found }: ClaimState): ReadonlyArray<string> => {
  const all = [...found.values()].flatMap(({ claim, heir }) => [
    ...(claim?.holders.map(({ cache }) => cache) ?? []),
    heir
  ])
  return [...new Set(all)].filter((id): id is string => id !== null && id !== Election.inProcess)
}

const cacheAnswersOf = (self: ClaimState) => idsIn(self).map(self.own.owns).join()

export const initial = (own: Election.Claimant): ClaimState => ({
  own,
  standing: withoutClaims,
  found: new Map(),
  agreed: new Map(),
  began: Infinity,
  cacheAnswers: ""
})

/** The outbox has no claims, or the layer's role may not use them. */
export const absent = (self: ClaimState): ClaimState => ({ ...self, standing: withoutClaims })

/** The outbox has claims. Until it has read them, the layer is a guest under an epoch that no outbox has. */
export const installed = (self: ClaimState, queues: ReadonlyArray<string>): ClaimState =>
  self.standing.epoch === undefined ? { ...self, standing: { ...withoutClaims, epoch: "", guests: queues } } : self

/** The database has answered. The layer is a guest wherever its cache has not yet said that it is the holder. */
export const read = (self: ClaimState, answer: Answer, queues: ReadonlyArray<string>): ClaimState => {
  const found = new Map(queues.map((queue) => [queue, answer.queues?.[queue] ?? unclaimed]))
  const standing = standingOf(self, answer.epoch, new Map([...found].map(([queue, { claim }]) => [queue, claim])))
  return { ...self, standing, found, began: Math.min(self.began, answer.now) }
}

/** The cache has answered, or the layer no longer waits for it. */
export const asked = (self: ClaimState): ClaimState => ({ ...self, cacheAnswers: cacheAnswersOf(self) })

/** The state once the database has the claims that the layer wants. It takes notes of the queues in `taken`. */
export const wanted = (self: ClaimState, { epoch, now }: Answer, taken: ReadonlyArray<string>): ClaimState => {
  const { began, own } = self
  const [host, agreed] = [Election.hostIn(self.found.values(), own), new Map<string, Election.Claim>()]
  for (const [queue, found] of self.found) {
    const claim = Election.next(found, own, now, { claim: self.agreed.get(queue), began, host })
    agreed.set(queue, taken.includes(queue) && Election.ownHolder(own, claim) ? Election.taking(claim) : claim)
  }
  return { ...self, agreed, standing: standingOf(self, epoch, agreed) }
}

/** The claims that differ from the database's. */
export const changesOf = ({ agreed, found }: ClaimState): ReadonlyArray<readonly [string, Election.Claim]> =>
  [...agreed].filter(([queue, claim]) => claim !== found.get(queue)?.claim)

/** The id under which the layer counts as running, for each queue that it holds. Nobody runs as `inProcess`. */
export const heldIds = ({ own, standing }: ClaimState): Readonly<Record<string, string>> => {
  const ids = [...standing.held].map(([queue, { cache }]) => [queue, own.memory ?? cache])
  return Object.fromEntries(ids.filter(([, id]) => id !== Election.inProcess))
}

/** The queues whose guest the layer is for certain, since the cache has answered for all their holders. */
export const certainGuests = ({ found, own, standing }: ClaimState): ReadonlyArray<string> =>
  standing.guests.filter((queue) =>
    found.get(queue)?.claim?.holders.every(({ cache }) => own.owns(cache) !== undefined)
  )

/** Whether a guest's cache has told something new since the last proposal. */
export const isOutdated = (self: ClaimState): boolean =>
  self.standing.guests.length > 0 && cacheAnswersOf(self) !== self.cacheAnswers
