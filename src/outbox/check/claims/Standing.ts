/** What the claims mean for one layer: whose notes it may take, and where it is a guest. */
import * as Election from "./Election.js"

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

/** COMPAT(0.9.0, data): The migration of that release makes no claims. */
export const withoutClaims: Standing = { epoch: undefined, guests: [], unrecorded: [], held: /* @__PURE__ */ new Map() }

/** The standing until the claims have been read. No outbox has its epoch. */
export const unknown = (queues: ReadonlyArray<string>): Standing => ({ ...withoutClaims, epoch: "", guests: queues })

export const of = (
  epoch: string,
  claims: ReadonlyMap<string, Election.Claim | undefined>,
  own: Election.Claimant
): Standing => {
  const held = new Map<string, Election.Holder>()
  for (const [queue, claim] of claims) {
    const holder = Election.ownHolder(own, claim)
    if (holder !== undefined) held.set(queue, holder)
  }
  return {
    epoch,
    guests: [...claims.keys()].filter((queue) => !held.has(queue)),
    unrecorded: [...held.keys()].filter((queue) => !claims.get(queue)?.isTaking),
    held
  }
}
