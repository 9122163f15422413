/**
 * A **flight** is a load that other callers of its key may wait for. This file decides whether its result is new enough
 * for such a caller.
 *
 * A **confirmation** is a query that asks PostgreSQL for new changes of rows. Confirmations and calls take sequence
 * numbers from one counter: a call's is `since`, and the call `isConfirmed` once a later confirmation has been applied.
 * A load **relies on** the last confirmation before it, whose number is its `asOf`: it sees at least those changes. **A
 * flight serves a caller only if it relies on a confirmation from after that caller began, or if its rows were
 * unchanged as of the caller's own confirmation**.
 *
 * Suppose that a load relies on confirmation 10. A caller with the sequence number 9 may always take its result. One
 * with 11 waits for confirmation 12, and joins only if that has brought no change of the load's **tags**, which name
 * the rows that it has read.
 */
import type * as Cause from "effect/Cause"
import type * as Fiber from "effect/Fiber"
import type * as Frames from "../../cache/context/Frames.ts"
import type { LoadCost } from "../memory/Account.ts"
import { type Content, type Join, tagsOfJoins } from "../memory/Memory.ts"
import type { CallerResources } from "./CallerResources.ts"
import { hasExpired } from "./Moments.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"

export type Tags = ReadonlyArray<string>

/** What a flight has given. One that was interrupted has no outcome, and its callers look again. */
export interface Outcome {
  /** The sequence number of the confirmation on which the result relies. */
  readonly asOf: number
  /** The result's key in this process's cache. It includes the first caller's Effect services that the load read. */
  readonly memoryKey: string
  readonly tags: Tags
  /** Its SQL joins. Only a further query can tell which rows they have read, so they have broad tags until then. */
  readonly joins: ReadonlyArray<Join>
  /** True if it depends on something whose changes no confirmation would show. */
  readonly isUnguarded: boolean
  readonly result: Content | { readonly failure: Cause.Cause<unknown> }
}

export const outcomeOf = ({ memoryKey }: AnyCall, load: Load, result: Outcome["result"]): Outcome => ({
  asOf: load.asOf,
  memoryKey,
  tags: [...load.tags],
  joins: load.joins,
  isUnguarded: load.isUnguarded || load.lacksOwnTags,
  result
})

/** Whether a result stays right for as long as its tags are unchanged. */
export const isLasting = ({ clock }: AnyCall, { isUnguarded, result }: Outcome): boolean =>
  !isUnguarded && !("failure" in result) && !hasExpired(result, clock)

/** The tags of all tables that an outcome has read, or none if those are not all known. */
export const knownTags = ({ isUnguarded, joins, result, tags }: Outcome): Tags =>
  isUnguarded || "failure" in result ? [] : [...tags, ...tagsOfJoins(joins)]

export class Flight implements Frames.Framed {
  /** The runs of user code that do its work. They show when waiting for this flight would be a deadlock. */
  readonly frames: Array<Frames.Frame> = []
  /** False if no confirmation backs its load, as in an outage. Its result is then not stored. */
  readonly reliesOnConfirmation: boolean
  /** The services and `AsyncLocalStorage` values of its first caller. */
  readonly resources: CallerResources
  /** When it began, and from when on it counts as hung, by the monotonic clock. */
  readonly startedAt: number
  readonly dueAt: number
  /**
   * The load uses its first caller's services, which may close when that caller leaves. This says whether some waiting
   * caller, an **owner**, still holds every service that the load has read. Otherwise the result is not used.
   */
  readonly hasOwner: () => boolean
  fiber: Fiber.Fiber<unknown, unknown> | undefined
  /** It is undefined while the flight first looks for another process's entry, under `PgCache.layerShared`. */
  load: Load | undefined
  /** Notes whether the result is ever read again, by which the cache judges whether this query is worth caching. */
  loadCost: LoadCost | undefined
  outcome: Outcome | undefined
  hasEnded = false
  /** Gives its first caller the load's value early, while the tags of the rows that it has read are being derived. */
  answer: ((value: unknown) => void) | undefined
  hasAnswered = false
  /** Is called when its load reads a further service, so that `hasOwner` can be checked again. */
  onNewService: (() => void) | undefined
  /** Whether its first caller has left, and whether the flight was then interrupted for lack of an owner. */
  hasLeaderLeft = false
  isAbandoned = false
  /** Guards the search for an owner against recursion. */
  isSeekingOwner = false

  constructor(
    reliesOnConfirmation: boolean,
    resources: CallerResources,
    startedAt: number,
    dueAt: number,
    hasOwner: () => boolean
  ) {
    this.reliesOnConfirmation = reliesOnConfirmation
    this.resources = resources
    this.startedAt = startedAt
    this.dueAt = dueAt
    this.hasOwner = hasOwner
  }

  /**
   * Decides whether a call may wait for this flight. It gives undefined if the result is known to be too old for the
   * call. Otherwise it gives the tags that it has checked and found unchanged, which {@link serves} then skips: none if
   * the load is newer than the call, or has not begun. `expected` are the tags of the key's last result, since the load
   * may name its own only at its end. They are undefined if that result could not be reused.
   *
   * A confirmed call never takes the result of a load that relies on no confirmation, because of this race:
   * 1. A confirmation is sent, and has its sequence number.
   * 2. The unconfirmed load begins, and reads a row.
   * 3. A write to that row commits, and the confirmation's snapshot sees it.
   * 4. Another cached query begins a load that relies on this confirmation, makes the call, and gets the old row.
   * 5. That query stores the old row, and no later confirmation reports the write again.
   */
  join(call: AnyCall, expected: Tags | undefined): Tags | undefined {
    const { load } = this
    if (call.isConfirmed && !this.reliesOnConfirmation) return undefined
    if (load === undefined || load.asOf > call.since) return []
    if (!call.isConfirmed || load.isUnguarded || expected === undefined) return undefined
    const tags = [...load.tags, ...expected]
    return call.cache.memory.history.isUnchangedSince(load.asOf, tags) ? tags : undefined
  }

  /**
   * Whether its outcome is as new as a call must see. A change that has come since the call's {@link join} does not
   * matter, because the call had begun by then.
   */
  serves(call: AnyCall, unchangedAtJoin: Tags): boolean {
    const { outcome } = this
    if (outcome === undefined) return false
    if (outcome.asOf > call.since) return true
    if (!call.isConfirmed || !isLasting(call, outcome)) return false
    const unchanged = new Set(unchangedAtJoin)
    const others = [...outcome.tags, ...tagsOfJoins(outcome.joins)].filter((tag) => !unchanged.has(tag))
    return others.length === 0 || call.cache.memory.history.isUnchangedSince(outcome.asOf, others)
  }
}
