/**
 * The states of a flight, which is a lookup or load of one key that callers share, and their transitions, as pure
 * functions. A lookup goes from `looking` to `ended`. A load goes from `loading` through `storing` to `ended`, perhaps
 * by way of `refused`. A write of the key by this process moves either to `detached`.
 */

export type FlightState =
  /**
   * The flight reads the entry. Only callers that begin before the next microtask (see `moment` in `SingleFlight.ts`)
   * join it, because a later caller may have begun after a write that this read does not see.
   */
  | { readonly _tag: "looking"; readonly moment: number }
  /** The flight runs the user's effect, or is about to. Callers join it until a time of the monotonic clock. */
  | { readonly _tag: "loading"; readonly joinableUntil: number; readonly hasBegun: boolean }
  /** The loaded value is being stored. A caller who comes now waits for that, and reads again. */
  | { readonly _tag: "storing" }
  /** The key may have been written during the load, so the value is only for callers that began before the load. */
  | { readonly _tag: "refused" }
  /** This process has written the key, or another flight has replaced this one. Its value is not stored. */
  | { readonly _tag: "detached"; readonly wasStoring: boolean }
  /** The waiting callers have the result. If there is none, they read for themselves. */
  | { readonly _tag: "ended"; readonly result: unknown; readonly isOutdated: boolean }

export const looking = (moment: number): FlightState => ({ _tag: "looking", moment })

export const loading = (joinableUntil: number = Infinity): FlightState => ({
  _tag: "loading",
  joinableUntil,
  hasBegun: false
})

/** The state of a load that no caller can join. A write of its key still moves it to `detached`. */
export const alone: FlightState = { _tag: "loading", joinableUntil: -Infinity, hasBegun: true }

const storing: FlightState = { _tag: "storing" }
const refused: FlightState = { _tag: "refused" }
const detached: FlightState = { _tag: "detached", wasStoring: false }
const detachedLate: FlightState = { _tag: "detached", wasStoring: true }

/** Whether the flight's value may be stored. */
export const isWanted = (self: FlightState): boolean => self._tag === "loading" || self._tag === "storing"

/** Whether the effect of a load may still be running. */
export const isRunning = (self: FlightState): boolean =>
  self._tag === "loading" || (self._tag === "detached" && !self.wasStoring)

/** Whether the flight's value is on its way to the server. */
export const isStoring = (self: FlightState): boolean =>
  self._tag === "storing" || (self._tag === "detached" && self.wasStoring)

/** Records that the user's effect begins. What it reads is new enough for every caller that has joined so far. */
export const begin = (self: FlightState): FlightState => (self._tag === "loading" ? { ...self, hasBegun: true } : self)

export const store = (self: FlightState): FlightState => (self._tag === "loading" ? storing : self)

/** A storing load's key was written during the load, one of its tags was expired, or no server could rule that out. */
export const refuse = (self: FlightState): FlightState => (self._tag === "storing" ? refused : self)

export const detach = (self: FlightState): FlightState => {
  if (self._tag === "storing") return detachedLate
  return self._tag === "looking" || self._tag === "loading" ? detached : self
}

/** Closes a load to later callers, who start their own. Unless one of them does, this load's value is still stored. */
export const retire = (self: FlightState): FlightState => (self._tag === "loading" ? alone : self)

export const end = (self: FlightState, result: unknown): FlightState =>
  self._tag === "ended"
    ? self
    : { _tag: "ended", result, isOutdated: self._tag === "refused" || self._tag === "detached" }
