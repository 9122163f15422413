/**
 * Ends the waits for other callers' loads when a wrapped pool is stuck. A waiting caller may hold, in an untracked
 * transaction, the very connection that the load needs. Nothing tells which caller that is, so all waits end.
 * `outbox/driver/Standstill.ts` decides when a pool is stuck.
 */
import { perProcess } from "../../core/model/perProcess.js"
import { type Joined, owned, wake } from "./Flight.js"
import * as FlightState from "./FlightState.js"

const shared = /* @__PURE__ */ perProcess("Flight/1/stuckPools", () => ({ reports: 0, waits: new Set<() => void>() }))

export const report = (): void => {
  shared.reports++
  for (const end of [...shared.waits]) end()
}

/**
 * Lets a report wake a caller who waits for these flights, if another caller's load is among them. The result must be
 * called after the wait, and tells whether there was a report.
 */
export const watch = (joined: ReadonlyArray<Joined>): (() => boolean) | undefined => {
  if (joined.every(({ flight, since }) => flight.kind === "lookup" || since === "start")) return undefined
  const { reports, waits } = shared
  const end = () => {
    for (const { flight } of joined.filter(({ flight }) => FlightState.isRunning(flight.state))) {
      // The transactions that get the connections next would otherwise join the load, and stand still again.
      owned(flight).isHung = true
      wake(owned(flight), "hung")
    }
  }
  waits.add(end)
  return () => {
    waits.delete(end)
    return shared.reports > reports
  }
}
