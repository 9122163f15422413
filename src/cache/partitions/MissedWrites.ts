/**
 * Says which loaded entries may have missed a write during a partial partition, in which some clients cannot reach a
 * node that others still use. Clients **report** such nodes to each other by gossip, in a shared `record`. An entry is
 * suspect if it was loaded before such a report, or before a node was `distrusted` for writes that it has missed.
 */
import type { Located } from "../../core/backend/Backend.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as Gossip from "./Gossip.ts"
import * as Membership from "./Membership.ts"

/** What an entry records of its load, in milliseconds since 1970. */
export interface Loaded {
  readonly loadedAt: number
  /** For a value built from cached values: from the last gossip before it used the first, to the end of its load. */
  readonly composed?: Membership.Span | undefined
}

/** Whether a value that was loaded for this key and these tags must be loaded again. */
export const mayAffect = (
  context: ClientContext,
  { key, origin }: Located,
  tagKeys: ReadonlyArray<string> | undefined,
  loaded: Loaded
): boolean => {
  // Only a read through a user's own service has an `origin`: the clients and keys that it has really reached.
  if (origin === undefined)
    return Gossip.of(context)?.hasReports === true && mayAffectOn(context, loaded, () => [key, ...(tagKeys ?? [])])
  // A user's own service may be around several clients, whose gossip nothing else would bring up to date.
  for (const { backend } of origin.places) Gossip.of(backend.context)?.catchUp()
  // Such a service renames all keys alike. If it hashes them, the tags may be on any node.
  return origin.places.some((place) =>
    mayAffectOn(place.backend.context, loaded, () =>
      place.key.includes(key) || tagKeys === undefined || tagKeys.length === 0
        ? [place.key, ...(tagKeys ?? []).map((tagKey) => place.key.replace(key, () => tagKey))]
        : undefined
    )
  )
}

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
  if (
    composed !== undefined &&
    record.spans.some(([from, until]) => composed[1] >= from && precedes(composed[0], until))
  )
    return true

  const affected = [
    ...absent.filter((node) => {
      const report = Membership.reportOf(record, node)
      return report === undefined || precedes(loadedAt, report.since)
    }),
    ...record.absences.flatMap(({ distrusted, node }) => (precedes(loadedAt, distrusted) ? node : [])),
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
