/**
 * A **flight** is a load (a run of a query's function) that other callers of its key may wait for. This file decides
 * whether its result is new enough for such a caller.
 *
 * A **confirmation** is a query that asks PostgreSQL for new changes of rows. Confirmations and calls take sequence
 * numbers from one counter: a call's is `since`, and the call `isConfirmed` once a later confirmation has been applied.
 * A load **relies on** the last confirmation before it, whose number is its `asOf`: it sees at least those changes. **A
 * flight serves a caller only if it relies on a confirmation from after that caller began, or if its rows were
 * unchanged as of the caller's own confirmation**.
 *
 * Suppose that a load relies on confirmation 10. A caller with the sequence number 9 may always take its result. One
 * with 11 waits for confirmation 12, and joins only if that has brought no change of the load's tags.
 */
import type * as Cause from "effect/Cause"
import type * as Fiber from "effect/Fiber"
import type * as Frames from "../../cache/context/Frames.ts"
import type { LoadCost } from "../memory/Account.ts"
import { type Content, type Join, tagsOfJoins } from "../memory/Memory.ts"
import type { CallerResources } from "./CallerResources.ts"
import { hasExpired } from "./Moments.ts"
import type { Call } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"

export type Tags = ReadonlyArray<string>

/** What a flight has given. One that was interrupted has no outcome, and its callers look again. */
export interface Outcome {
  /** The sequence number of the confirmation on which the result relies. */
  readonly asOf: number
  /** Its first caller's key in memory, with all services that the load has read. */
  readonly memoryKey: string
  readonly tags: Tags
  /** The joins whose rows are not looked up yet. Each has broad tags for its tables. */
  readonly joins: ReadonlyArray<Join>
  /** True if it depends on something that its tags do not cover. */
  readonly isUnguarded: boolean
  readonly result: Content | { readonly failure: Cause.Cause<unknown> }
}

/** Whether a result stays right for as long as its tags are unchanged. */
export const isLasting = <A, E, R>({ clock }: Call<A, E, R>, { isUnguarded, result }: Outcome): boolean =>
  !isUnguarded && !("failure" in result) && !hasExpired(result, clock)

/** The tags of all tables that an outcome has read, or none if those are not all known. */
export const knownTags = ({ isUnguarded, joins, result, tags }: Outcome): Tags =>
  isUnguarded || "failure" in result ? [] : [...tags, ...tagsOfJoins(joins)]

export class Flight implements Frames.Framed {
  readonly frames: Array<Frames.Frame> = []
  readonly reliesOnConfirmation: boolean
  /** The services and `AsyncLocalStorage` values of its first caller. */
  readonly resources: CallerResources
  /** When it began, and from when on it counts as hung, by the monotonic clock. */
  readonly startedAt: number
  readonly dueAt: number
  /** Whether a waiting caller still holds every service that the load has read. */
  readonly hasOwner: () => boolean
  fiber: Fiber.Fiber<unknown, unknown> | undefined
  /** It is undefined while the flight asks the servers of `layerShared`. */
  load: Load | undefined
  loadCost: LoadCost | undefined
  outcome: Outcome | undefined
  hasEnded = false
  /** Gives its first caller the load's value early, while the tags of the rows that it has read are being derived. */
  answer: ((value: unknown) => void) | undefined
  hasAnswered = false
  /** Is told when its load reads a further service. */
  onRead: (() => void) | undefined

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
   * call, and otherwise the tags that are unchanged as of that call. `expected` are the tags of the key's last result,
   * since the load may name its own only at its end. They are undefined if that result could not be reused.
   *
   * A confirmed call never takes the result of a load that relies on no confirmation, because of this race:
   * 1. A confirmation is sent, and has its sequence number.
   * 2. The unconfirmed load begins, and reads a row.
   * 3. A write to that row commits, and the confirmation's snapshot sees it.
   * 4. An outer query that has made the call stores the old row, since no change record arrives during its load.
   */
  join<A, E, R>(call: Call<A, E, R>, expected: Tags | undefined): Tags | undefined {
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
  serves<A, E, R>(call: Call<A, E, R>, unchangedAtJoin: Tags): boolean {
    const { outcome } = this
    if (outcome === undefined) return false
    if (outcome.asOf > call.since) return true
    if (!call.isConfirmed || !isLasting(call, outcome)) return false
    const unchanged = new Set(unchangedAtJoin)
    const others = [...outcome.tags, ...tagsOfJoins(outcome.joins)].filter((tag) => !unchanged.has(tag))
    return others.length === 0 || call.cache.memory.history.isUnchangedSince(outcome.asOf, others)
  }
}
