/** What the steps of a lookup pass on: `CacheAside` reads, judges and answers, `Load` loads and stores. */
import type * as Cause from "effect/Cause"
import type * as Effect from "effect/Effect"
import type { ParseError } from "effect/ParseResult"
import type { Fence } from "../../model/Fence.js"
import type { KeyError, NoMoreServers } from "../../model/GhostDBError.js"
import type { GhostDBService } from "../../model/GhostDBService.js"
import type { Json } from "../../model/Json.js"
import type { Entries } from "../entry/Entries.js"
import type { Found, StoredEntry } from "../entry/EntryFormat.js"
import type { Freshness } from "../entry/Freshness.js"
import type * as Calls from "../flight/SingleFlight.js"
import type { Recorder } from "../stats/StoreStats.js"
import type { LoadTimeout } from "./LoadTimeout.js"

/** One call of `getOrElse` or `getOrElseMany`. */
export interface Lookup<A, E, R> extends Calls.Asker {
  readonly db: GhostDBService
  readonly calls: Calls.Calls
  readonly stats: Recorder
  readonly entries: Entries<A, R>
  readonly freshness: Freshness<A, E, R>
  readonly source: Source<A, E, R>
}

/** Where missing values come from: the user's effect, or the loader. Keys have the store's prefix. */
export interface Source<A, E, R> {
  /** Whether it is a loader of many keys, which may leave some out. */
  readonly isMany: boolean
  /** Whether its failure is certainly that of the key which is loaded. */
  readonly isOwnFailure: boolean
  /** A key as the user gave it. */
  idOf(key: string): unknown
  /** The values by key. `isAlone`: the key has a lock, a timeout or a refresh to itself. */
  load(missing: ReadonlyArray<Loading>, isAlone: boolean): Effect.Effect<ReadonlyMap<string, A>, E, R>
}

/** All errors besides the effect's own; the options decide which of them can occur. */
export type LookupError = KeyError | NoMoreServers | ParseError | LoadTimeout

/** What callers of a key share. Each judges it by its own schema and options. */
export type Outcome<A, E> =
  /** A fresh value, as its reader has decoded it. */
  | { readonly _tag: "Hit"; readonly json: Json; readonly value: A }
  /** Any other entry. */
  | { readonly _tag: "Read"; readonly found: Found }
  | { readonly _tag: "Missed"; readonly fence: Fence | undefined }
  | { readonly _tag: "Outage"; readonly error: NoMoreServers }
  /** A value that was loaded. It has no `json` unless it was encoded to be stored. */
  | { readonly _tag: "Ran"; readonly value: A; readonly json?: Json; readonly outage?: NoMoreServers | undefined }
  /** `isOfMany`: the loader was asked for several keys, any of which may have failed. */
  | { readonly _tag: "Failed"; readonly cause: Cause.Cause<E | LookupError>; readonly isOfMany?: boolean }
  /** The loader has no value for the key. */
  | { readonly _tag: "Absent" }

/** A key that must be loaded. */
export interface Missing {
  readonly key: string
  /** What lies under the key, and is of no use or getting old. */
  readonly found?: Found | undefined
  /** The old value in that. */
  readonly previous?: StoredEntry | undefined
  /** Set if the lookup failed in an outage: the loaded value is not stored. */
  readonly outage?: NoMoreServers | undefined
  /** What the server has handed out at the lookup, if it did. */
  readonly fence?: Fence | undefined
}

/** A key that this caller loads. */
export interface Loading extends Missing {
  readonly call: Calls.Call
}
