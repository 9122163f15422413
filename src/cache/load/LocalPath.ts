/**
 * The interface of the **local path**, by which a query with `local: true` keeps its values in this process alone. It
 * takes the place of the servers in a read and after a load, and all else works as in any store. A consistent near
 * cache (an in-process cache to which the servers report each write) provides it, in `near/local/`, because it learns
 * when any process expires a tag.
 */
import type * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type { Backend, Memory, Miss } from "../../core/backend/Backend.ts"
import { perProcess } from "../../core/model/perProcess.ts"
import type { Entries } from "../entry/Entries.ts"
import type { Found } from "../entry/EntryFormat.ts"
import type { Prepared } from "../entry/Prepare.ts"
import type { Flight } from "../flight/Flight.ts"
import type { NotStoredReason } from "../stats/Reasons.ts"

/** A store on one client. */
export interface Use<A, R> {
  readonly backend: Backend
  readonly entries: Entries<A, R>
}

/** Follows the writes of tags from its start on. */
export interface TagWatch {
  /** Whether these tags are known to be unwritten, as of the last round trip that collected the servers' reports. */
  isUnwritten(tagKeys: ReadonlyArray<string>): boolean
  /** Lets the watch outlast one more {@link release}. */
  retain(): void
  release(): void
}

export interface LocalPath {
  /**
   * Each read begins here. It gives true once the servers have reported every write from before the read, and false if
   * the read must use the entries on the servers instead.
   */
  enter<A, R>(use: Use<A, R>, fiber: Fiber.Fiber<unknown, unknown>): Effect.Effect<boolean>
  find<A, R>(use: Use<A, R>, key: string): Found | Miss
  /**
   * Starts watching the tags of a running load (`flight`). `known` has the keys of the load's tags so far, and may
   * grow. If this process writes one of them, no further caller joins the load.
   */
  watch<A, R>(use: Use<A, R>, known: ReadonlySet<string>, flight: Flight): TagWatch
  /** Keeps an entry that nobody else refers to, or says why not. A watch must just have found its tags unwritten. */
  keep<A, R>(use: Use<A, R>, prepared: Prepared): NotStoredReason | undefined
  remove<A, R>(use: Use<A, R>, key: string): void
}

const paths = perProcess("LocalPath", () => new WeakMap<Memory, LocalPath>())

export const provide = (memory: Memory, path: LocalPath): void => void paths.set(memory, path)

/** The local path of a back end. There is none if a user's wrapper of the client is above or beneath its near cache. */
export const of = ({ memory }: Backend): LocalPath | undefined => memory && paths.get(memory)
