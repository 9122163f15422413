/**
 * A load's rules for tenants. A tag or a cached key has one version in each tenant's namespace, and one **outside** all
 * namespaces, whose field `outside` lets a tenant end the entries that were loaded without a tenant:
 *
 * 1. A page is loaded without a tenant, and Globex loads its own list. Both record the outside version of `users`.
 * 2. Acme expires `users`, which sets `outside` to **closed**. The page may show Acme's users, and is invalid. Globex's
 *    entry is **exempt** from that field, and stays valid.
 * 3. The page's next load **opens** the version, by setting the field to a random text, and records that text.
 */
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as Generations from "./Generations.ts"
import * as TagIds from "./TagIds.ts"
import * as TagState from "./TagState.ts"

/** Gives a version an `outside` that no server has, so that only exempt entries can be valid under it. */
export const onlyForTenants = (version: TagState.Version): TagState.Version => ({
  ...version,
  outside: TagIds.random()
})

/**
 * The closed versions among `keys` that a load must open, if there are any. A tenant's load skips a tag that it also
 * has in its namespace, because its entry is exempt.
 */
export const toOpen = (
  keys: Iterable<string>,
  states: ReadonlyMap<string, TagState.TagState>,
  hasTenant: boolean
): ReadonlyMap<string, TagState.Version> | undefined => {
  let closed: Map<string, TagState.Version> | undefined
  let exempt: ReadonlySet<string> | undefined
  for (const key of keys) {
    const state = states.get(key)
    if (!TagState.isClosed(state)) continue
    if (hasTenant) exempt ??= Generations.outsideOf(states.keys())
    if (KeyVersion.is(key) || exempt?.has(key) !== true) closed = (closed ?? new Map()).set(key, state)
  }
  return closed
}

/** The state that a load keeps after it has tried to open a version, which has changed from `before` to `after`. */
export const opened = (
  key: string,
  before: TagState.TagState | undefined,
  after: TagState.TagState
): TagState.TagState => {
  if (after._tag !== "Version") return TagState.unknown
  if (!KeyVersion.is(key)) return after
  // The load may already have read a tenant's key under the closed version. So a key's opened version counts only if it
  // is still that version, and not a new one after a write of the key.
  const isSame = before?._tag === "Version" && TagIds.isSameBase(after, before)
  return isSame && after.outside !== Generations.closed ? after : TagState.unknown
}

/**
 * Completes a loaded entry's `record` of a version with its generations. `isForTenant` says that this is the outside
 * version of a tenant's tag or key. The entry is then exempt, unless its load has read data outside namespaces too,
 * such as a key's default. Such a read would have opened the version, so a closed one rules it out.
 */
export const withGenerations = (
  record: string,
  version: TagState.Version,
  isForTenant: boolean,
  mayHaveReadOutside: boolean
): string => {
  const isClosed = version.outside === Generations.closed
  const isExempt = isForTenant && (isClosed || !mayHaveReadOutside)
  return isClosed && !isExempt ? TagState.noRecord : record + Generations.recordOf(version, isExempt)
}
