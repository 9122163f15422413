/**
 * Says which loaded entries may have missed a write during a partial partition, by what the client's gossip has
 * learned.
 */
import type { Located } from "../../core/backend/Backend.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as Note from "./Note.ts"
import * as RollCall from "./RollCall.ts"

/** What an entry records of its load, in milliseconds since 1970. */
export interface Loaded {
  readonly loadedAt: number
  /** If it is made of other cached values: `Gossip.knownAt` when it took the first, and when it ended. */
  readonly composed?: Note.Span | undefined
}

/** Whether a value that was loaded for this key and these tags must be loaded again. */
export const concern = (
  context: ClientContext,
  { key, origin }: Located,
  tagKeys: ReadonlyArray<string> | undefined,
  loaded: Loaded
): boolean => {
  if (origin === undefined)
    return RollCall.of(context)?.hasNews === true && onClient(context, loaded, () => [key, ...(tagKeys ?? [])])
  // A wrapper may have several clients, whose exchanges nothing else would start.
  for (const { backend } of origin.places) RollCall.of(backend.context)?.attend()
  // It renames all keys alike. If it hashes them, the tags may be on any node.
  return origin.places.some((place) =>
    onClient(place.backend.context, loaded, () =>
      place.key.includes(key) || tagKeys === undefined || tagKeys.length === 0
        ? [place.key, ...(tagKeys ?? []).map((tagKey) => place.key.replace(key, () => tagKey))]
        : undefined
    )
  )
}

const onClient = (
  context: ClientContext,
  { composed, loadedAt }: Loaded,
  keys: () => ReadonlyArray<string> | undefined
): boolean => {
  const rollCall = RollCall.of(context)
  if (rollCall?.hasNews !== true) return false
  const { absent, claims } = rollCall
  const { learnedAt, note, repairing } = claims
  const precedes = (time: number, event = -Infinity) => time < Math.min(event, learnedAt)
  if (composed !== undefined && note.spans.some(([from, until]) => composed[1] >= from && precedes(composed[0], until)))
    return true

  const doubted = [
    ...absent.filter((node) => {
      const claim = Note.claimOf(note, node)
      return claim === undefined || precedes(loadedAt, claim.since)
    }),
    ...note.absences.flatMap(({ distrusted, node }) => (precedes(loadedAt, distrusted) ? node : [])),
    ...(repairing.size > 0 && rollCall.isOverdue ? repairing : [])
  ]
  if (doubted.length === 0) return false
  const { nodes, ring } = rollCall.nodes.state.current
  // A key concerns its dead owners, and the node that serves it.
  const isDoubted = (key: string) =>
    Ring.find(ring, key, (position) => {
      const { death, node = "" } = nodes.states[position] ?? {}
      return doubted.includes(node) || (death === undefined ? false : undefined)
    })
  return keys()?.some(isDoubted) ?? true
}
