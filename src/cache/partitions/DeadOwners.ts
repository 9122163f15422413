/**
 * Tells whether a key's node is dead, so that a fallback node serves it. Some commands must then wait for the owner,
 * because the fallback node would not pass their effect on to it.
 */
import type { Backend } from "../../core/backend/Backend.ts"
import { NoMoreServers } from "../../core/model/GhostDBError.ts"
import * as Ring from "../../core/ring/Ring.ts"

/**
 * The outage of the key's owner, if it is dead. A user's wrapper of the client may rename the key, so behind one any
 * dead node counts.
 */
export const outageOf = ({ context, wrapper }: Backend, key: string): NoMoreServers | undefined => {
  // A user's own service has no nodes itself, so this takes those of the client behind it.
  const view = (context.behind ?? context).nodes?.state.current
  // Each raft member and each gateway has all keys.
  if (view === undefined || view.nodes.states.some(({ dialect, fencesByKey }) => dialect === "raft" || fencesByKey))
    return undefined
  const owner = Ring.owner(view.ring, key)
  const failures = view.nodes.states.flatMap(({ death, node }) =>
    death !== undefined && (node === owner || wrapper !== undefined) ? death : []
  )
  return failures.length === 0 ? undefined : new NoMoreServers({ failures })
}
