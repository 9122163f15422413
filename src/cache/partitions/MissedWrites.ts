/**
 * Says which loaded entries may have missed a write during a partial partition, in which some clients cannot reach a
 * node that others still use. The first group takes that node's keys to a **fallback node**, the next on the ring, so
 * each group misses the other's writes. Clients **report** the nodes that they cannot reach by gossip, in a shared
 * `record`, and a client that reaches such a node withdraws the report.
 *
 * So an entry on a fallback node is trusted only while a report from before its load stands. A node's own entry is not
 * trusted if it was loaded before the node's time `distrusted`, which records writes that were never passed on to it.
 */
import type { Located } from "../../core/backend/Backend.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as Gossip from "./Gossip.ts"
import * as Membership from "./Membership.ts"

/** What an entry records of its load, in milliseconds since 1970. */
export interface Loaded {
  readonly loadedAt: number
  /**
   * Set if the load has used other cached values. The period begins at the last exchange of gossip before the first
   * such use, and ends with the load.
   */
  readonly composed?: Membership.Span | undefined
}

/** Whether a value that was loaded for this key and these tags must be loaded again. */
export const mayHaveMissedWrite = (
  context: ClientContext,
  { key, origin }: Located,
  tagKeys: ReadonlyArray<string> | undefined,
  loaded: Loaded
): boolean => {
  // A user may wrap the cache's service, to rename keys or send them to other clients. Only a read through such a
  // wrapper has an `origin`, whose `places` are the clients and keys that it has really reached.
  if (origin === undefined)
    return Gossip.of(context)?.hasReports === true && mayAffectOn(context, loaded, () => [key, ...(tagKeys ?? [])])
  // The wrapper may use several clients, whose gossip nothing else would bring up to date.
  for (const { backend } of origin.places) Gossip.of(backend.context)?.catchUp()
  // A wrapper renames all keys alike, so the tags' real keys follow from the entry's. If it hashes keys, the tags' are
  // unknown (`undefined`), and may be on any node.
  return origin.places.some((place) =>
    mayAffectOn(place.backend.context, loaded, () =>
      place.key.includes(key) || tagKeys === undefined || tagKeys.length === 0
        ? [place.key, ...(tagKeys ?? []).map((tagKey) => place.key.replace(key, () => tagKey))]
        : undefined
    )
  )
}

/** The check on one client. `keys` gives the keys of the entry and its tags, or undefined if unknown. */
const mayAffectOn = (
  context: ClientContext,
  { composed, loadedAt }: Loaded,
  keys: () => ReadonlyArray<string> | undefined
): boolean => {
  const gossip = Gossip.of(context)
  if (gossip?.hasReports !== true) return false
  const { absent, reports } = gossip
  const { learnedAt, record, repairing } = reports
  // An event counts as no later than when this client learned of it, since another client's clock may be ahead.
  const precedes = (time: number, event = -Infinity) => time < Math.min(event, learnedAt)
  // `spans` are the periods of reports that were withdrawn since. A load during one may have used an outdated value.
  if (
    composed !== undefined &&
    record.spans.some(([from, until]) => composed[1] >= from && precedes(composed[0], until))
  )
    return true

  const affected = [
    // The nodes whose keys this client takes to fallback nodes, unless a report from before the load stands.
    ...absent.filter((node) => {
      const report = Membership.reportOf(record, node)
      return report === undefined || precedes(loadedAt, report.since)
    }),
    ...record.absences.flatMap(({ distrusted, node }) => (precedes(loadedAt, distrusted) ? node : [])),
    // The live nodes whose missed writes are still being fetched, if reads no longer wait for that (`isOverdue`).
    ...(repairing.size > 0 && gossip.isOverdue ? repairing : [])
  ]
  if (affected.length === 0) return false
  const { nodes, ring } = gossip.nodes.state.current
  // Walk the ring from the key's owner to the first live node. `undefined` goes on to the next.
  const isAffected = (key: string) =>
    Ring.find(ring, key, (position) => {
      const { death, node = "" } = nodes.states[position] ?? {}
      return affected.includes(node) || (death === undefined ? false : undefined)
    })
  return keys()?.some(isAffected) ?? true
}
