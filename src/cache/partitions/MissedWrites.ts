/**
 * Says which loaded entries may have missed a write during a partial partition, in which some clients cannot reach a
 * node that others still use. The first group takes that node's keys to a **fallback node**, the next on the ring, so
 * each group misses the other's writes. Clients **report** the nodes that they cannot reach by gossip, in a shared
 * `record`, and a client that reaches such a node withdraws the report.
 *
 * 1. At 10:00, a client cannot reach the node N, and reports it. It trusts its later loads on the fallback node.
 * 2. At 10:01, another client reaches N, and withdraws the report. Those entries are now misses, and so is any value
 *    that was made of cached values between 10:00 and 10:01.
 * 3. If N could not be told of all writes that it has missed, the withdrawal also sets N's `distrusted` to 10:01. The
 *    entries that were loaded on N itself before then are misses too.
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

const tryNextNode = undefined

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
  // `learnedAt` is when this client's record last changed. A later time in it is from a clock that is ahead.
  const precedes = (time: number, event = -Infinity) => time < Math.min(event, learnedAt)
  if (composed !== undefined) {
    const knownAt = composed[0]
    const endedAt = composed[1]
    // `spans` are the periods of the reports that have ended.
    if (record.spans.some(([from, until]) => endedAt >= from && precedes(knownAt, until))) return true
  }

  // `absent` are the nodes whose keys this client takes to fallback nodes.
  const unreportedAtLoad = absent.filter((node) => {
    const report = Membership.reportOf(record, node)
    return report === undefined || precedes(loadedAt, report.since)
  })
  const distrusted = record.absences.flatMap((one) => (precedes(loadedAt, one.distrusted) ? one.node : []))
  // These nodes are still being told of their missed writes, and reads no longer wait for that.
  const notYetRepaired = repairing.size > 0 && gossip.isOverdue ? repairing : []
  const affected = [...unreportedAtLoad, ...distrusted, ...notYetRepaired]
  if (affected.length === 0) return false
  const { nodes, ring } = gossip.nodes.state.current
  // A key is affected if its owner is, or a later node on the ring up to the first live one, which serves it.
  const isAffected = (key: string) =>
    Ring.find(ring, key, (position) => {
      const { death, node = "" } = nodes.states[position] ?? {}
      if (affected.includes(node)) return true
      return death === undefined ? false : tryNextNode
    })
  return keys()?.some(isAffected) ?? true
}
