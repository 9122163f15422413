/** What `caller.ts` measures: the calls of one row, by one library. */
import type { Place } from "./Place.ts"

/** Makes calls that were prepared, so many at a time, and fails unless they cause the loads that their row should. */
export type Run = (inFlight: number, onResult?: () => void) => Promise<void>

export interface Workload {
  /** The most calls that can be prepared at once. */
  readonly most: number
  /** Does what must come before so many calls, and is no part of their cost. */
  readonly prepare: (count: number) => Promise<Run>
}

/** Connects, fills the cache with so many keys or else the usual number, and checks its answers. */
export type Start = (place: Place, keys?: number) => Promise<Workload>
