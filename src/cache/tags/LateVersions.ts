/**
 * Judges a tag's version that a load has read late, when it may already have read its data. A version is the small
 * entry on the server that `expireTags` replaces, and an entry is valid while the versions that it has recorded stay.
 *
 * **A late version counts only if it was surely there when the load began.** Say a load reads a row, another process
 * updates the row and expires its tag, and the load then learns the tag from its value. If the entry recorded the new
 * version, the old row would stay valid. So it records the tag as unknown, and is a miss.
 */
import type { Backend } from "../../core/backend/Backend.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { perOwner } from "../../core/model/perProcess.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as Generations from "./Generations.ts"
import * as OutsideVersions from "./OutsideVersions.ts"
import * as TableTagPrefix from "./TableTagPrefix.ts"
import * as TagIds from "./TagIds.ts"
import * as TagState from "./TagState.ts"

/**
 * The order in which a client has met versions. It numbers them, because a clock cannot tell which of two events in a
 * millisecond was first. Nothing is indexed by key, since a user's wrapper of the client may rename keys.
 */
class Known {
  /** The sequence number of each expiry that the client has made, by its id. */
  readonly expiries = new Lru<string, number>(1000)
  /** The sequence number at which a load first read a version late, by the version's name and generations. */
  readonly #seenLate = new Lru<string, number>(1000)
  /** The next sequence number. */
  count = 0

  /**
   * Records a version that a load has read late, and says whether the client had seen it before this sequence number. A
   * replaced version never returns, so the tag was then not expired since, whatever the clocks say.
   */
  hasSeen(version: TagState.Version, sequence: number): boolean {
    const name = TagIds.nameOf(version) + Generations.recordOf(version, /* isExempt */ false)
    const number = this.#seenLate.use(name)
    if (number === undefined) this.#seenLate.set(name, this.count++)
    return number !== undefined && number < sequence
  }
}

export const knownOf: (context: ClientContext) => Known = perOwner("TagVersions/known", () => new Known())

/** When a load began, in milliseconds since 1970 and as {@link Known.count}. A put has no `startedAt`. */
interface Load {
  readonly backend: Backend
  readonly startedAt: number | undefined
  readonly sequenceAtStart: number
}

/**
 * When a version was read:
 *
 * - `first`: before the user's effect had waited for anything, so that it can have read no data.
 * - `during`: later in that effect.
 * - `after`: after that effect.
 */
type ReadTime = "first" | "during" | "after"

/** The state that the load's entries may record for the version under `key`, which was read as `state`. */
export const judge = (
  load: Load,
  key: string,
  state: TagState.TagState | undefined,
  now: number,
  readTime: ReadTime
): TagState.TagState => {
  // The version of a cached key proves nothing, since a write may have removed an earlier one without a trace.
  if (KeyVersion.is(key) || state?._tag !== "Version") return TagState.unknown
  const mayFollowData = readTime !== "first" && load.startedAt !== undefined
  if (mayFollowData && knownOf(load.backend.context).hasSeen(state, load.sequenceAtStart)) return state
  if (!predates(load, key, state, now, readTime)) return TagState.unknown
  if (!mayFollowData) return state
  // The generations `loads` and `outside` are fields without a time, so they may have changed since the data was read.
  if (state.loads !== undefined) return TagState.unknown
  const isOpened = state.outside !== undefined && state.outside !== Generations.closed
  return isOpened ? OutsideVersions.onlyForTenants(state) : state
}

/**
 * Whether a version was already there when the load began. The tags of SQL tables are exempt from the conditions on
 * `readTime`: they are expired too often for those, and are declared before their queries.
 */
const predates = (load: Load, key: string, version: TagState.Version, now: number, readTime: ReadTime): boolean => {
  const { startedAt } = load
  if (startedAt === undefined) return true
  if (TagState.isExpiry(version)) {
    const ownExpiry = knownOf(load.backend.context).expiries.get(version.id)
    if (ownExpiry !== undefined) return ownExpiry < load.sequenceAtStart
    // Another process's clock may be behind, so its time is trusted only if the load can have read no data yet.
    return version.at < startedAt && (readTime === "first" || TableTagPrefix.isKey(key))
  }
  // A load has made this version, perhaps in place of one that `expireTags` wrote meanwhile. That one may have reached
  // its TTL during a long load, or a server may have evicted it without a trace. With `hasEpoch`, eviction is ruled
  // out, because `at` is then the time since which the node had lost no version.
  if (now - startedAt > TagState.shortestLife) return false
  return version.at < startedAt && (readTime !== "after" || TagIds.hasEpoch(version) || TableTagPrefix.isKey(key))
}
