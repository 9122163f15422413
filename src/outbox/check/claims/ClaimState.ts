/**
 * What a layer knows of its claims as an immutable record, and all its transitions. The queries and the waits around
 * them are in `Negotiator.ts`.
 */
import * as Election from "./Election.js"
import * as Standing from "./Standing.js"

export interface ClaimState {
  /** While the cache has not said whether it is the holder, the layer is a guest. */
  readonly standing: Standing.Standing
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

export const initial: ClaimState = {
  standing: Standing.withoutClaims,
  found: /* @__PURE__ */ new Map(),
  agreed: /* @__PURE__ */ new Map(),
  began: Infinity,
  cacheAnswers: ""
}

const unclaimed: Election.Found = { claim: undefined, heir: null, running: [] }

/** The ids of the caches on servers that the claims name. */
export const idsIn = ({ found }: ClaimState): ReadonlyArray<string> => {
  const all = [...found.values()].flatMap(({ claim, heir }) => [
    ...(claim?.holders ?? []).map(({ cache }) => cache),
    heir
  ])
  return [...new Set(all)].filter((id): id is string => id !== null && id !== Election.inProcess)
}

const cacheAnswersOf = (self: ClaimState, { owns }: Election.Claimant) => idsIn(self).map(owns).join()

/** The outbox has no claims, or the layer's role may not use them. */
export const absent = (self: ClaimState): ClaimState => ({ ...self, standing: Standing.withoutClaims })

/** The outbox has claims. A layer that has not read them yet is a guest, also if it then fails to. */
export const installed = (self: ClaimState, queues: ReadonlyArray<string>): ClaimState =>
  self.standing.epoch === undefined ? { ...self, standing: Standing.unknown(queues) } : self

/** The database has answered. */
export const read = (
  self: ClaimState,
  answer: Answer,
  queues: ReadonlyArray<string>,
  own: Election.Claimant
): ClaimState => {
  const found = new Map(queues.map((queue) => [queue, answer.queues?.[queue] ?? unclaimed]))
  const standing = Standing.of(answer.epoch, new Map([...found].map(([queue, { claim }]) => [queue, claim])), own)
  return { ...self, standing, found, began: Math.min(self.began, answer.now) }
}

/** The cache has answered, or the layer no longer waits for it. */
export const asked = (self: ClaimState, own: Election.Claimant): ClaimState => ({
  ...self,
  cacheAnswers: cacheAnswersOf(self, own)
})

/** The state once the database has the claims that the layer wants. It takes notes of the queues in `taken`. */
export const wanted = (
  self: ClaimState,
  answer: Answer,
  taken: ReadonlyArray<string>,
  own: Election.Claimant
): ClaimState => {
  const host = Election.hostIn(self.found.values(), own)
  const agreed = new Map<string, Election.Claim>()
  for (const [queue, found] of self.found) {
    const claim = Election.next(found, own, answer.now, { claim: self.agreed.get(queue), began: self.began, host })
    agreed.set(queue, taken.includes(queue) && Election.ownHolder(own, claim) ? Election.taking(claim) : claim)
  }
  return { ...self, agreed, standing: Standing.of(answer.epoch, agreed, own) }
}

/** The claims that differ from the database's. */
export const changesOf = ({ agreed, found }: ClaimState): ReadonlyArray<readonly [string, Election.Claim]> =>
  [...agreed].filter(([queue, claim]) => claim !== found.get(queue)?.claim)

/** The queues whose guest the layer is for certain, since the cache has answered for all their holders. */
export const certainGuests = ({ found, standing }: ClaimState, { owns }: Election.Claimant): ReadonlyArray<string> =>
  standing.guests.filter((queue) => found.get(queue)?.claim?.holders.every(({ cache }) => owns(cache) !== undefined))

/** Whether a guest's cache has told something new since the last proposal. */
export const isOutdated = (self: ClaimState, own: Election.Claimant): boolean =>
  self.standing.guests.length > 0 && cacheAnswersOf(self, own) !== self.cacheAnswers
