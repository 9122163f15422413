import { Effect } from "effect"
import type { CacheNode } from "effect-ghostdb"

/** Writes more keys on a node than it can list for an owner, in that owner's first outage. */
export const overflow = (standIn: CacheNode.CacheNode, owner: string): Effect.Effect<void> =>
  Effect.forEach(
    Array.from({ length: 50 }, (_, i) => `${i}${"k".repeat(100_000)}`),
    (Key) => standIn.handle("delete", JSON.stringify({ Gobj: { Key }, Fence: "", Absent: `${owner} 0` })),
    { discard: true }
  )
