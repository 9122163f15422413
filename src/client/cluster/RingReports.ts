/** Tells listeners when a client takes a new list of nodes that moves keys between nodes. */
import type { RingChange, RingChanges } from "../../core/backend/RingChanges.ts"
import * as Ring from "../../core/ring/Ring.ts"
import { idOf } from "./RingCheck.ts"
import type { StateRef } from "./StateRef.ts"

export interface RingReports extends RingChanges {
  readonly reloaded: (before: Ring.Ring, after: Ring.Ring) => void
}

const namesOf = (ring: Ring.Ring) => [...Ring.nodes(ring)].sort().join(" ")

/** The names are compared too, because all rings of a single node have the same id. */
const changeOf = (before: Ring.Ring, after: Ring.Ring): RingChange | undefined => {
  if (namesOf(before) === namesOf(after) && idOf(before) === idOf(after)) return undefined
  return namesOf(before) === "" ? "first" : "moved"
}

export const make = (ref: StateRef): RingReports => {
  const listeners: RingChanges["listeners"] = new Set()
  return {
    listeners,
    id: () => idOf(ref.current.ring),
    reloaded: (before, after) => {
      const change = changeOf(before, after)
      if (change !== undefined) for (const listener of listeners) listener(change)
    }
  }
}
