/** A flight and the callers that wait for it. `SingleFlight.ts` keeps a client's flights, and `Waiting.ts` waits for them. */
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as FiberId from "effect/FiberId"
import type { Backend, Doubt } from "../../core/backend/Backend.js"
import * as Fibers from "../../core/runtime/Fibers.js"
import type { Frame, Framed } from "../context/Frames.js"
import type { MissReason } from "../stats/Reasons.js"
import * as FlightState from "./FlightState.js"

/** A flight reads an entry, loads a value that is missing, loads one that replaces an old one, or makes one stale. */
export type Kind = "lookup" | "load" | "refresh" | "expiry"

/**
 * A `"takeover"` is a background load in the place of one that was interrupted or hangs. It is `"abandoned"` once the
 * caller that started it has been interrupted. Any other flight is a `"first"` one.
 */
export type Role = "first" | "takeover" | "abandoned"

type Wake = "hung" | "value"

/** A caller, as far as sharing is concerned. */
export interface Asker {
  /** The back ends of one client may answer differently, so only callers of the same one share a flight. */
  readonly backend: Backend
  /** Stores whose entries are interchangeable have the same shape, and share flights. */
  readonly shape: string
  /** A caller that is part of loads must not share a lookup that a near cache may answer. */
  readonly caller: { readonly clock: Clock.Clock; readonly loads: ReadonlyArray<unknown> }
  /** Other callers take this one's load for hung after so many milliseconds. */
  readonly patience: number
  /** This is `SingleFlight.count` when the caller began. What any later flight finds is new enough for it. */
  readonly began: number
  /**
   * True once the caller has waited for a flight that may be about another tenant's entry. It does so only once, or
   * else all tenants would load one after the other.
   */
  readonly hasWaitedUnsure: boolean
  /** The caller has stopped waiting for a load that may be waiting for it, or that is not shared, and joins no other. */
  readonly hasGivenUp: boolean
}

/** A lookup or a load of one key, while it is in flight. */
export interface Flight extends Framed {
  readonly key: string
  readonly kind: Kind
  readonly state: FlightState.FlightState
  /** Why the leader of a load has missed. */
  readonly reason: MissReason
  /** These callers have joined a load after it began, and so may know of a write that it has missed. None has left it. */
  readonly lateCallers: ReadonlySet<Asker> | undefined
  readonly role: Role
  /** Why the waiting callers were woken before the end: the load counts as `"hung"`, or the key has a `"value"`. */
  readonly wokenBy: Wake | undefined
  /** True if a load of the key has stored its value during this lookup, which may have come too early to see it. */
  readonly isOvertaken: boolean
  /** This is set when the effect of a load begins. */
  readonly load: Load | undefined
}

/** A load says which tag versions its entries will record. `tags/Dependencies.ts` has the rest of it. */
export interface Load {
  expected(): Versions
}

/**
 * A flight with the members that only this folder uses. This is a class because V8 allocates literals that live through
 * a request among the long-lived objects, where they keep all that they refer to.
 */
export class OwnedFlight implements Flight {
  /**
   * The callers that wait. The first of them creates it, since most flights have none, and it costs as much as all the
   * rest.
   */
  waitList: WaitList | undefined = undefined
  reason: MissReason = "absent"
  lateCallers: Set<Asker> | undefined = undefined
  role: Role = "first"
  wokenBy: Wake | undefined = undefined
  /** These times are those of the leader's monotonic clock. {@link setPatience} explains them. */
  slowAt = Infinity
  hungAt = Infinity
  isHung = false
  isOvertaken = false
  load: Load | undefined = undefined
  /** This is set if the leader's read has not shown which entry the key stands for. */
  doubt: Doubt | undefined = undefined
  readonly frames: Array<Frame> = []
  /** The leader is told when a caller begins to wait. */
  onWait: (() => void) | undefined = undefined
  /** The flights of one key form a list. */
  next: OwnedFlight | undefined = undefined
  /** A client numbers its flights in the order of their starts. */
  number = 0

  constructor(
    readonly key: string,
    readonly kind: Kind,
    readonly asker: Asker | undefined,
    readonly origin: string | undefined,
    public state: FlightState.FlightState
  ) {}
}

/** Tag versions, by their keys. */
export type Versions = Iterable<readonly [string, unknown]>

/** The callers that wait for a flight. */
export interface WaitList {
  /** The callers wait for this. It is replaced if they are woken before the end. */
  ended: Deferred.Deferred<void>
  /** This fiber wakes them when the load counts as hung. */
  alarm: { fiber: Fiber.RuntimeFiber<void> | undefined } | undefined
  /** The number of waiting callers that had joined before the work began. */
  early: number
  readonly waiters: Set<Waiter>
  /** A background flight's fiber is interrupted when the last caller leaves, unless the flight is kept. */
  fiber: Fiber.Fiber<unknown> | undefined
  isKept: boolean
}

/** A caller waits for these flights. */
export type Waiter = ReadonlyArray<Flight>

/** A flight that a caller can wait for. */
export interface Joined {
  readonly flight: Flight
  /**
   * The caller has either started the flight in the background, or began `earlier` than the flight, or joined it
   * `before`, `during` or `after` its work. If it is `unsure` whether the flight is about its own entry, it never gets
   * the result, and reads again.
   */
  readonly since: "start" | "earlier" | "before" | "during" | "after" | "unsure"
}

export const isOpen = (flight: Flight): boolean => flight.state._tag !== "ended"

/** Gives access to a flight's private members. The cast is safe because only `SingleFlight.ts` makes flights. */
export const owned = (flight: Flight): OwnedFlight => flight as OwnedFlight

export const waitListOf = (flight: Flight): WaitList => {
  const own = owned(flight)
  own.waitList ??= {
    ended: Deferred.unsafeMake(FiberId.none),
    alarm: undefined,
    early: 0,
    waiters: new Set(),
    fiber: undefined,
    isKept: false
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
export const setPatience = (flight: OwnedFlight, { caller, patience }: Asker, hung: number): void => {
  const now = Fibers.now(caller.clock)
  flight.slowAt = now + (hung === 0 ? 5000 : 0)
  flight.hungAt = now + patience * (hung + 1)
}

/** Whether a load's effect is still running at this time of its leader's clock. */
export const isPast = ({ asker, state }: OwnedFlight, time: number): boolean =>
  time !== Infinity && asker !== undefined && FlightState.isRunning(state) && Fibers.now(asker.caller.clock) >= time

/** Ends the waits for a flight that goes on. */
export const wake = (flight: OwnedFlight, reason: Wake): void => {
  const { waitList } = flight
  if (waitList === undefined || waitList.waiters.size === 0) return
  if (flight.wokenBy !== "value") flight.wokenBy = reason
  const { ended } = waitList
  waitList.ended = Deferred.unsafeMake(FiberId.none)
  Deferred.unsafeDone(ended, Exit.void)
}

/** Whether a caller who has joined a load late still waits for it. */
export const hasLateCallers = ({ lateCallers }: Flight): boolean => lateCallers !== undefined && lateCallers.size > 0
