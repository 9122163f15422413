/**
 * A **flight** is a lookup or load of one key that concurrent callers share, and its **leader** is the caller who
 * started it. `SingleFlight.ts` keeps a client's flights, and `Waiting.ts` waits for them.
 *
 * A user may put a **wrapper** around the client: a `GhostDB` service of their own that, say, prefixes each key with
 * the caller's tenant. One key then stands for several entries, and a flight's **origin** names the one it is about.
 */
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type { Backend, Doubt } from "../../core/backend/Backend.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import type { Frame, Framed } from "../context/Frames.ts"
import type { MissReason } from "../stats/Reasons.ts"
import * as FlightState from "./FlightState.ts"

/**
 * What a flight does. A `"lookup"` reads an entry, a `"load"` loads a missing value, a `"refresh"` loads a value that
 * replaces an old one, and an `"expiry"` makes an entry stale.
 */
export type Kind = "lookup" | "load" | "refresh" | "expiry"

/**
 * A `"takeover"` is a background load in the place of one that was interrupted or hangs. It is `"abandoned"` once the
 * caller that started it has been interrupted. Any other flight is `"ordinary"`.
 */
export type Role = "ordinary" | "takeover" | "abandoned"

type WakeReason = "hung" | "value"

/** A caller who asks for a key, with the facts that decide which flights it may share. */
export interface Asker {
  /** The back ends of one client may answer differently, so only callers of the same back end share a flight. */
  readonly backend: Backend
  /** Identifies the store's schema and entry format. Stores with the same shape share entries and flights. */
  readonly shape: string
  /** The fiber, and the loads that the caller runs inside, decide whether it may share a lookup in a near cache. */
  readonly caller: {
    readonly fiber: Fiber.Fiber<unknown, unknown>
    readonly clock: Clock.Clock
    readonly loads: ReadonlyArray<unknown>
  }
  /** After this many milliseconds, other callers treat this caller's load as hung. */
  readonly patience: number
  /** How many flights the client had started when the caller began. Any later flight is new enough for the caller. */
  readonly began: number
  /**
   * True once the caller has waited for a flight that may be about another tenant's entry. It does so only once, or
   * else all tenants would load one after the other.
   */
  readonly hasWaitedUnsure: boolean
  /**
   * True if the caller must load for itself, and joins no further flight: the load that it waited for may in turn be
   * waiting for the caller, or its value could not be shared.
   */
  readonly hasGivenUp: boolean
}

export interface Flight extends Framed {
  readonly key: string
  readonly kind: Kind
  readonly state: FlightState.FlightState
  /** Why the lookup of the caller who started this load was a miss. */
  readonly reason: MissReason
  /** When the load was started, by the leader's monotonic clock. */
  readonly startedAt: number
  /** The waiting callers who joined after the load began. They may know of a write that it has missed. */
  readonly lateCallers: ReadonlySet<Asker> | undefined
  readonly isJoined: boolean
  readonly role: Role
  /**
   * Why the waiting callers were woken before the end: the load seems `"hung"`, by its age or because a database pool
   * is stuck (see `stuckPoolReports`), or the cache has got a `"value"` for the key from elsewhere.
   */
  readonly wokenBy: WakeReason | undefined
  /**
   * The origins of the loads of the key that stored their values while this lookup ran, if there were any. The lookup
   * may have missed those values. A load that does not know its origin is listed as `undefined`.
   */
  readonly overtakenBy: ReadonlySet<string | undefined> | undefined
  /** This is set when the effect of a load begins. */
  readonly load: Load | undefined
}

/**
 * A running load. `expected` gives the versions of its tags that its entries will record, and be valid under.
 * `tags/Dependencies.ts` implements it.
 */
export interface Load {
  expected(): Versions
}

/**
 * A flight with the members that only this folder uses. This is a class because V8 allocates literals that live through
 * a request among the long-lived objects, where they keep all that they refer to.
 */
export class OwnedFlight implements Flight {
  readonly key: string
  readonly kind: Kind
  readonly asker: Asker | undefined
  readonly origin: string | undefined
  state: FlightState.FlightState
  /** The first waiter creates this, since most flights have none, and it costs as much as the rest of the flight. */
  waitList: WaitList | undefined = undefined
  reason: MissReason = "absent"
  startedAt = 0
  lateCallers: Set<Asker> | undefined = undefined
  isJoined = false
  role: Role = "ordinary"
  wokenBy: WakeReason | undefined = undefined
  /** When the load counts as slow and as hung, by the leader's monotonic clock. See {@link setPatience}. */
  slowAt = Infinity
  hungAt = Infinity
  isHung = false
  /**
   * How often a database pool had been reported as stuck when the load began. In a stuck pool, a caller that waits for
   * a load may hold the connection that the load needs. So no caller joins this load after a further report.
   */
  stuckPoolReports = 0
  overtakenBy: Set<string | undefined> | undefined = undefined
  load: Load | undefined = undefined
  /** Set if the leader's read through a wrapper has not shown which entry the key stands for. */
  doubt: Doubt | undefined = undefined
  /** The runs of the user's loading effect that do this flight's work. They show whether a wait would deadlock. */
  readonly frames: Array<Frame> = []
  /** The next older flight of the same key. */
  next: OwnedFlight | undefined = undefined
  /** A client numbers its flights in the order of their starts. */
  number = 0

  constructor(
    key: string,
    kind: Kind,
    asker: Asker | undefined,
    origin: string | undefined,
    state: FlightState.FlightState
  ) {
    this.key = key
    this.kind = kind
    this.asker = asker
    this.origin = origin
    this.state = state
  }
}

export type Versions = Iterable<readonly [key: string, version: unknown]>

export interface WaitList {
  /** The callers wait on this `Deferred`. If they are woken before the flight ends, a new one replaces it. */
  ended: Deferred.Deferred<void>
  /** The timer fiber that wakes the waiting callers when the load counts as hung. */
  alarm: { fiber: Fiber.Fiber<void> | undefined } | undefined
  /** The number of waiting callers other than those who joined during the work. */
  earlyWaiters: number
  readonly waiters: Set<Waiter>
  /** The fiber of a background flight. It is interrupted when the last caller leaves, unless it `outlivesWaiters`. */
  fiber: Fiber.Fiber<unknown> | undefined
  outlivesWaiters: boolean
}

/** One waiting caller, represented by the flights that it waits for. */
export type Waiter = ReadonlyArray<Flight>

export interface Joined {
  readonly flight: Flight
  /**
   * When the caller came to the flight, which decides whether it may know of a write that the flight has missed.
   *
   * - `start`: it has started the flight, in the background.
   * - `earlier`: its call began before the flight did, whenever it has joined.
   * - `before`: it joined a load whose effect had not begun.
   * - `during`: it joined a running lookup or effect. In a load, it is a late caller.
   * - `after`: it joined while the loaded value was being stored.
   * - `unsure`: it cannot tell whether the flight is about its own entry, so it ignores the result, and reads again.
   */
  readonly since: "start" | "earlier" | "before" | "during" | "after" | "unsure"
}

export const isOpen = (flight: Flight): boolean => flight.state._tag !== "ended"

/** Gives access to a flight's private members. The cast is safe because only `SingleFlight.ts` makes flights. */
export const owned = (flight: Flight): OwnedFlight => flight as OwnedFlight

export const waitListOf = (flight: Flight): WaitList => {
  const own = owned(flight)
  own.waitList ??= {
    ended: Deferred.makeUnsafe(),
    alarm: undefined,
    earlyWaiters: 0,
    waiters: new Set(),
    fiber: undefined,
    outlivesWaiters: false
  }
  return own.waitList
}

/**
 * Sets how long callers rely on a load that does not end. Nothing tells a hung load from a slow load, so neither is
 * interrupted, and either may still store its value. `hung` counts the key's earlier loads that hang.
 *
 * - A new caller asks the cache before it joins a **slow** load, since another process may have stored the value. While
 *   an earlier load hangs, a new load is slow at once, because the hung load may still store.
 * - The callers of a **hung** load start another. Each further load gets more time, so that loads do not pile up on a
 *   source that answers none.
 */
export const setPatience = (flight: OwnedFlight, { patience }: Asker, hung: number): void => {
  flight.slowAt = flight.startedAt + (hung === 0 ? 5000 : 0)
  flight.hungAt = flight.startedAt + patience * (hung + 1)
}

/** Whether the load's effect is still running, and `time` has come by the clock of the caller that started the load. */
export const isPast = ({ asker, state }: OwnedFlight, time: number): boolean =>
  time !== Infinity && asker !== undefined && FlightState.isRunning(state) && Fibers.now(asker.caller.clock) >= time

/** Wakes the callers who wait for a flight, although the flight has not ended. */
export const wake = (flight: OwnedFlight, reason: WakeReason): void => {
  const { waitList } = flight
  if (waitList === undefined || waitList.waiters.size === 0) return
  if (flight.wokenBy !== "value") flight.wokenBy = reason
  const { ended } = waitList
  waitList.ended = Deferred.makeUnsafe()
  Later.complete(ended, Exit.void)
}

export const hasLateCallers = ({ lateCallers }: Flight): boolean => lateCallers !== undefined && lateCallers.size > 0
