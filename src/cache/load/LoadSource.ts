/**
 * The types of a load: its source, which is the user's effect, loader or resolver, and what a run of that gives a key.
 * An **effect** is what `getOrElse` runs for one key, a **loader** the function that `getOrElseMany` calls with many
 * keys, and a **resolver** an Effect `RequestResolver` behind the cache, which answers or fails each key separately.
 */
import * as Cause from "effect/Cause"
import type * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type * as Schema from "effect/Schema"
import type { KeyError, NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { Json } from "../../core/model/Json.ts"
import type { Found } from "../entry/EntryFormat.ts"
import type { Asker, Flight } from "../flight/Flight.ts"
import type { SingleFlight } from "../flight/SingleFlight.ts"
import type { Asked } from "../lookup/Asked.ts"
import type { Call, Hits } from "../lookup/Call.ts"
import type { Missing } from "../lookup/LookupVerdict.ts"
import type { LoadTimeout } from "../options/LoadTimeout.ts"
import type { NotStoredReason } from "../stats/Reasons.ts"
import type { Dependencies, Ingredient } from "../tags/Dependencies.ts"
import type { LocalPath } from "./LocalPath.ts"

/** A call that loads what it misses. */
export interface LoadCall<A, E, R> extends Call<A, E, R>, Omit<Asker, "caller"> {
  readonly flights: SingleFlight
  readonly source: Source<A, E, R>
  readonly sample: Auditor | undefined
  /** Set if the call is a query with `local: true` whose values this process can keep in its own memory. */
  readonly local?: LocalPath | undefined
}

/** The audit of a call. Besides collecting the hits, it wraps the effect of each load that may store its values. */
export interface Auditor extends Hits {
  load<A, E, R, B>(
    call: LoadCall<A, E, R>,
    keys: ReadonlyArray<Wanted>,
    dependencies: Dependencies,
    effect: Effect.Effect<B, E, R>
  ): Effect.Effect<B, E, R>
}

/**
 * A key to load. `previous` is its old entry, if the user's function may look at that. `compared` is what the lookup
 * has read about the invalidations of its tags, which the load need not read again.
 */
export type Wanted = Pick<Missing, "key" | "previous" | "compared">

/** A source's keys have the store's prefix. */
export interface Source<A, E, R> extends Asked {
  /** True if the source was asked for one key at a time, so that a failure certainly belongs to that key. */
  readonly isOwnFailure: boolean
  /** The cause for which a resolver has failed for one key. A resolver leaves such keys out of its values. */
  failureOf?(key: string): Cause.Cause<E> | undefined
  /** Gives the values by key. `alone` is set if the key has a load of its own, as under a lock or in the background. */
  load(wanted: ReadonlyArray<Wanted>, alone?: Alone): Effect.Effect<ReadonlyMap<string, A>, E, R>
}

/**
 * A key that is loaded apart from the rest of its call. A loader still gets such keys in one batch if their loads start
 * together. `flight` is what other callers of the key wait on, and `dependencies` collects the tags of its load.
 */
export interface Alone {
  readonly key: string
  readonly flight: Flight
  readonly dependencies: Dependencies
}

/** A key that this call loads. */
export interface Loading extends Missing {
  readonly flight: Flight
}

/** The errors that can occur besides the effect's own. The options decide which of them can occur in a call. */
export type LookupError = KeyError | NoMoreServers | Schema.SchemaError | LoadTimeout

/**
 * What a failure is due to: an `effect`, a `loader` of one key, any key of a `batch`, or the `settings` of the caller
 * who started the load, such as `onOutage: "fail"`. This decides which callers share it, in `read/AfterWait.ts`.
 */
type Culprit = "effect" | "loader" | "batch" | "settings"

/** What a load has given for one key. Each caller that shares it applies its own schema and settings to it. */
export type Outcome<A, E> = Loaded<A> | Failed<E> | Absent

interface Ended {
  /** What the loads that use this result inherit from it, such as its tags. */
  readonly ingredient?: Ingredient | undefined
  readonly notStored?: NotStoredReason | undefined
}

/** The value has `json` if it was encoded, `expiresAt` if it was stored, and `outage` if the cache did not answer. */
export interface Loaded<A> extends Ended {
  readonly _tag: "Loaded"
  readonly value: A
  /**
   * A copy of `value` from before it was handed out, since the caller whose load has run may change it. Callers who
   * waited for that load decode their own values from `json`, or copy this one if there is no `json`.
   */
  pristine?: A
  readonly json?: Json | undefined
  /** What `json` decodes to, if that is at hand. It is for the caller whose effect has run. */
  readonly copy?: A | undefined
  readonly expiresAt?: number | undefined
  readonly outage?: NoMoreServers | undefined
}

export interface Failed<E> extends Ended {
  readonly _tag: "Failed"
  readonly cause: Cause.Cause<E | LookupError>
  readonly of: Culprit
}

/** The loader has no value for the key. */
export interface Absent extends Ended {
  readonly _tag: "Absent"
}

/** The result of a shared load. One that has waited for a lock may have found another process's entry instead. */
export type LoadResult<A, E> = Outcome<A, E> | Found

export const causeOf = <A, E, R>(
  source: Source<A, E, R>,
  exit: Exit.Exit<unknown, E>,
  key: string
): Cause.Cause<E> | undefined => (Exit.isFailure(exit) ? exit.cause : source.failureOf?.(key))

export const culpritOf = <A, E, R>({ isOwnFailure, method }: Source<A, E, R>): Culprit =>
  method === "getOrElse" ? "effect" : isOwnFailure ? "loader" : "batch"

type Failure = Pick<Failed<unknown>, "cause" | "of">

/** Whether a failure certainly belongs to its key, and fits the schema in the call's option `failure`. */
export const isNamedFailure = <A, E, R>({ settings }: Call<A, E, R>, { cause, of }: Failure): boolean =>
  (of === "effect" || of === "loader") && Option.exists(Cause.findErrorOption(cause), settings.fitsFailure)

/** Whether the failure of a reload takes the place of the old value. */
export const replacesStale = <A, E, R>(call: Call<A, E, R>, failure: Failure): boolean =>
  call.settings.replacesStale && isNamedFailure(call, failure)

/** Whether the old value is no longer to be served after a reload that has ended in this way. */
export const endsOldValue = <A, E, R>(call: LoadCall<A, E, R>, exit: Exit.Exit<unknown, E>): boolean =>
  Exit.isSuccess(exit) || replacesStale(call, { cause: exit.cause, of: culpritOf(call.source) })

export const reasonOfEnd = (cause: Cause.Cause<unknown>): NotStoredReason =>
  Cause.hasInterruptsOnly(cause) ? "interrupted" : "failed"
