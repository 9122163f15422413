/**
 * Decides which of a key's flights (shared lookups and loads) a caller joins. The flight must be about the same entry,
 * and must not be waiting for the caller, which would deadlock. The rest depends on its state:
 *
 * | the flight | a caller who would load the key         | a caller who would look it up                |
 * | ---------- | --------------------------------------- | -------------------------------------------- |
 * | `looking`  | does not join                           | joins in the same moment, unless a load fits |
 * | `loading`  | joins, unless it is hung or was closed  | likewise, but not if it is slow or a refresh |
 * | `storing`  | joins, and reads again afterwards       | does not join                                |
 */
import type { Backend, Doubt, Located } from "../../core/backend/Backend.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { type Frame, waitsFor } from "../context/Frames.ts"
import { type Asker, isPast, type Joined, type Kind, type OwnedFlight } from "./Flight.ts"
import * as FlightState from "./FlightState.ts"
import * as StuckPools from "./StuckPools.ts"

/**
 * Goes through a key's flights from the `latest` on, and joins one if it can. `ownFrame` shows which loads the caller
 * runs inside, and `moment` numbers the current synchronous run of code.
 */
export const join = (
  latest: OwnedFlight | undefined,
  asker: Asker,
  target: Located,
  kind: "lookup" | "load",
  ownFrame: Frame | undefined,
  moment: () => number
): Joined | undefined => {
  const { backend, caller, shape } = asker
  const origin = originOf(asker, kind, target)
  const doubt = target.origin?.doubt
  if (origin === undefined || asker.hasGivenUp || isWaitUseless(asker, doubt)) return undefined
  let lookup: OwnedFlight | undefined
  for (let flight = latest; flight !== undefined; flight = flight.next) {
    const { state } = flight
    if (flight.asker?.shape !== shape || flight.origin !== origin || flight.doubt !== doubt) continue
    if (!isSameBackend(flight.asker.backend, backend) || waitsFor(flight, ownFrame)) continue
    if (state._tag === "looking") {
      const mayBeOlder = backend.isNear && mayReadOlder(flight.asker.caller, caller)
      if (kind === "lookup" && state.moment === moment() && !mayBeOlder) lookup = flight
    } else if (state._tag === "loading" && !mayNotEnd(flight, kind)) {
      const isOpenToCallers = state.joinableUntil === Infinity || Fibers.now(caller.clock) < state.joinableUntil
      // A lookup does not wait for a refresh, because the old value can be served until that ends.
      if (isOpenToCallers && (kind === "load" || flight.kind === "load"))
        return enter(flight, asker, doubt, state.hasBegun ? "during" : "before")
      // The caller's own load replaces one that was retired (closed for good), so that one's value must not be stored.
      if (kind === "load" && state.joinableUntil === -Infinity) flight.state = FlightState.detach(state)
    } else if (state._tag === "storing" && kind === "load") return enter(flight, asker, doubt, "after")
  }
  return lookup && enter(lookup, asker, doubt, "during")
}

const enter = (flight: OwnedFlight, asker: Asker, doubt: Doubt | undefined, stage: Joined["since"]): Joined => {
  flight.isJoined = true
  if (doubt !== undefined) return { flight, since: "unsure" }
  const isNewerThanCall = flight.number > asker.began
  if (isNewerThanCall) return { flight, since: "earlier" }
  // A caller who joins a running load may know of a write that the load has missed.
  if (stage === "during" && flight.kind !== "lookup") flight.lateCallers = (flight.lateCallers ?? new Set()).add(asker)
  return { flight, since: stage }
}

/**
 * There is a `doubt` if a read through a wrapper has not shown which entry the key stands for. If the wrapper has
 * bypassed its client, no load will fill the entry. If the entry is unknown, the caller waits and reads again, but only
 * once, or all tenants would load one after the other.
 */
const isWaitUseless = ({ hasWaitedUnsure }: Asker, doubt: Doubt | undefined): boolean =>
  doubt === "bypassed" || (doubt === "unknown" && hasWaitedUnsure)

/**
 * Whether a load is hung, or is so slow that a caller had better ask the cache first. If a database pool has been stuck
 * since the load began, the caller may also hold the very connection that it needs.
 */
const mayNotEnd = (load: OwnedFlight, kind: "lookup" | "load"): boolean =>
  load.isHung ||
  (kind === "lookup" && isPast(load, load.slowAt)) ||
  (load.kind === "load" && load.stuckPoolReports < StuckPools.reports())

/**
 * Names the entry that a key stands for, which is `""` unless a user's **wrapper** of the client maps it to several,
 * such as one for each tenant. Which one is then unknown until the key has been read, so lookups are not shared.
 */
export const originOf = ({ backend }: Asker, kind: Kind, { origin }: Omit<Located, "key">): string | undefined => {
  if (backend.wrapper === undefined) return ""
  return kind === "lookup" ? undefined : origin?.name
}

/**
 * Whether callers of two back ends may share loads. A wrapper `{ ...client, get }` shares them with the client that it
 * has copied, whose back end is `spreads`.
 */
const isSameBackend = (one: Backend, other: Backend): boolean =>
  (one.wrapper?.spreads ?? one) === (other.wrapper?.spreads ?? other)

/**
 * Whether a near cache may give the leader of a lookup an older value than it would give this caller. A read inside a
 * load bypasses the near cache, and the reads of a `ReadGroups` group share one check for other processes' writes,
 * which may be from before this caller began.
 */
const mayReadOlder = (leader: Asker["caller"], caller: Asker["caller"]): boolean =>
  leader.loads.length === 0 && (caller.loads.length > 0 || ReadGroups.has(leader.fiber))
