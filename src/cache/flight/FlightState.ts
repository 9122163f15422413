/**
 * The states of a call, and all its transitions. Pure: the effects around them are in `Calls`.
 *
 * A lookup goes from `looking` to `ended`; a load from `loading` to `storing` and `ended`, or to `refused` on its way.
 * A write of the key detaches either.
 */

export type CallState =
  /**
   * It reads the entry. Callers of that moment join it: a later one may have begun after a write that the server
   * carries out first.
   */
  | { readonly _tag: "looking"; readonly moment: number }
  /** It runs the effect, or is about to. Callers join it until a time, in milliseconds of the monotonic clock. */
  | { readonly _tag: "loading"; readonly joinableUntil: number; readonly hasBegun: boolean }
  /** It has loaded the value, which is being stored. Nobody joins it any more. */
  | { readonly _tag: "storing" }
  /**
   * The key was written while the value was loaded, perhaps elsewhere: the value is only for callers that began before
   * that.
   */
  | { readonly _tag: "refused" }
  /**
   * This process has written the key, or another call has taken its place: nobody joins it, and its value is not
   * stored.
   */
  | { readonly _tag: "detached"; readonly wasStoring: boolean }
  /** Those that wait for it have its result; without one, they look for themselves. */
  | { readonly _tag: "ended"; readonly result: unknown; readonly isOutdated: boolean }

export const looking = (moment: number): CallState => ({ _tag: "looking", moment })

export const loading = (joinableUntil: number = Infinity): CallState => ({
  _tag: "loading",
  joinableUntil,
  hasBegun: false
})

/** Only its end is of interest: nobody joins it. */
export const alone: CallState = { _tag: "loading", joinableUntil: -Infinity, hasBegun: true }

const storing: CallState = { _tag: "storing" }
const refused: CallState = { _tag: "refused" }

/** Whether its value may be stored. */
export const isWanted = (self: CallState): boolean => self._tag === "loading" || self._tag === "storing"

/** Whether a value is being stored at this moment. */
export const isStoring = (self: CallState): boolean =>
  self._tag === "storing" || (self._tag === "detached" && self.wasStoring)

/** Its effect begins: what that reads is new enough for the callers that have joined until here. */
export const begin = (self: CallState): CallState => (self._tag === "loading" ? { ...self, hasBegun: true } : self)

/** It has loaded the value. */
export const store = (self: CallState): CallState => (self._tag === "loading" ? storing : self)

/** The key was written, or one of its tags expired, while the value was loaded. */
export const refuse = (self: CallState): CallState => (self._tag === "storing" ? refused : self)

/** The key was written, or another call has taken its place. */
export const detach = (self: CallState): CallState => {
  if (self._tag === "storing") return detachedLate
  return self._tag === "looking" || self._tag === "loading" ? detached : self
}

const detached: CallState = { _tag: "detached", wasStoring: false }
const detachedLate: CallState = { _tag: "detached", wasStoring: true }

/** Later callers run their own. Until one does, its value is stored. */
export const retire = (self: CallState): CallState => (self._tag === "loading" ? alone : self)

/** It has a result, or none. The first one counts. */
export const end = (self: CallState, result: unknown): CallState =>
  self._tag === "ended"
    ? self
    : { _tag: "ended", result, isOutdated: self._tag === "refused" || self._tag === "detached" }
