/**
 * Decides when a node that is missing from the nodes file is removed. A file that is being written is incomplete for a
 * while, so a removal must be confirmed by a second reading. The same goes for a change of `replicas`, whose line may
 * be missing or cut short. The functions are pure.
 */
import * as NodeList from "../../core/model/NodeList.ts"

/** The nodes that a source lists, and those whose removal is not confirmed yet. */
export interface Removals {
  /** The nodes of the latest reading that could be used, in its order. */
  readonly listed: NodeList.NodeList
  /** The `replicas` in use, which differs from that of `listed` until the change is confirmed. */
  readonly replicas: number | undefined
  /** Each node that is missing since it was listed, with the time of the first reading without it. */
  readonly missing: ReadonlyMap<string, number>
  /** The last address of `listed`, if it may be the beginning of a longer address that is still being written. */
  readonly partialAddress: string | undefined
  /** When `listed` was first read; undefined if a later reading could not be used. */
  readonly since: number | undefined
}

/** The result of reading the nodes file, if it could be read and parsed. */
export interface UsableReading {
  readonly nodes: NodeList.NodeList
  /** A file that is being written may end in the middle of a line. */
  readonly lacksFinalNewline: boolean
}

/** A node that is missing for this many milliseconds is removed, even if the source keeps changing. */
export const maxMissingTime = 30_000

export const make = (listed: NodeList.NodeList): Removals => ({
  listed,
  replicas: listed.replicas,
  missing: new Map(),
  partialAddress: undefined,
  since: undefined
})

/** The nodes to use: those that are listed, then those whose removal is not confirmed. */
export const nodes = ({ partialAddress, listed, missing, replicas }: Removals): NodeList.NodeList =>
  NodeList.make([...(partialAddress === undefined ? listed : listed.slice(0, -1)), ...missing.keys()], replicas)

/**
 * The state after a reading at `now`. A missing node is removed once the source has been unchanged for `confirmAfter`.
 * Until then, a new last node is not used if the address of a missing node begins with it.
 */
export const read = (
  self: Removals,
  { lacksFinalNewline, nodes: listed }: UsableReading,
  now: number,
  confirmAfter: number
): Removals => {
  const since = self.since !== undefined && NodeList.equals(self.listed, listed) ? self.since : now
  if (now - since >= confirmAfter) return { ...make(listed), since }
  const used = nodes(self)
  const present = new Set(listed)
  const missing = new Map<string, number>()
  for (const node of used) {
    const missingSince = self.missing.get(node) ?? now
    if (!present.has(node) && now - missingSince < maxMissingTime) missing.set(node, missingSince)
  }
  const last = listed.at(-1) ?? ""
  const isPartial =
    lacksFinalNewline && !used.includes(last) && [...missing.keys()].some((node) => node.startsWith(last))
  return { listed, replicas: self.replicas, missing, partialAddress: isPartial ? last : undefined, since }
}

/** The state after a reading that could not be used. The next usable reading then confirms no removal. */
export const unusable = (self: Removals): Removals => ({ ...self, since: undefined })

/** When to read the source again to confirm a change; undefined if none waits. */
export const confirmAt = ({ listed, missing, replicas, since }: Removals, confirmAfter: number): number | undefined =>
  (missing.size === 0 && replicas === listed.replicas) || since === undefined ? undefined : since + confirmAfter
