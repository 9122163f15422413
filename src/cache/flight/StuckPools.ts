/**
 * Ends the waits for other callers' loads when a pool of database connections is stuck. A waiting caller may hold, in a
 * transaction, the very connection that the load needs. Nothing tells which caller that is, so all waits end, and each
 * caller loads for itself. `tables/driver` decides when a pool is stuck.
 */
import { perProcess } from "../../core/model/perProcess.ts"
import { type Joined, owned, wake } from "./Flight.ts"
import * as FlightState from "./FlightState.ts"

const shared = perProcess("Flight/stuckPools", () => ({ reports: 0, waits: new Set<() => void>() }))

/**
 * How often a pool has been stuck. No caller joins a load from before the last time, since the transactions that get
 * the connections next would deadlock in the same way.
 */
export const reports = (): number => shared.reports

export const report = (): void => {
  shared.reports++
  for (const endWait of [...shared.waits]) endWait()
}

/**
 * Lets a report wake a caller who waits for these **flights**, the lookups or loads that concurrent callers share. The
 * result must be called after the wait, and tells whether there was a report.
 */
export const watch = (joined: ReadonlyArray<Joined>): (() => boolean) | undefined => {
  // Only another caller's load is watched: not a lookup in the cache, nor a flight that this caller has started.
  if (joined.every(({ flight, since }) => flight.kind === "lookup" || since === "start")) return undefined
  const { reports: before, waits } = shared
  const endWait = () => {
    for (const { flight } of joined.filter(({ flight }) => FlightState.isRunning(flight.state))) {
      // The load goes on, but counts as hung, and its waiters are woken. Since it may still store its value, new
      // callers ask the cache before they join a later load of the key.
      owned(flight).isHung = true
      wake(owned(flight), "hung")
    }
  }
  waits.add(endWait)
  return () => {
    waits.delete(endWait)
    return shared.reports > before
  }
}
