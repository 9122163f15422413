/** Checks whether the clients of some nodes use the same ring as the caller. */
import * as Effect from "effect/Effect"
import type { RingCheckRole } from "../../core/model/RingId.ts"
import type { Ring } from "../../core/ring/Ring.ts"
import { request } from "../cluster/ownRequest.ts"
import { idOf } from "../cluster/RingCheck.ts"
import { greetWith } from "../protocol/Dialects.ts"
import type { Connections } from "../transport/Transport.ts"

export const compareRing = (
  connections: Connections,
  ring: Ring,
  asked: ReadonlyArray<string>,
  onDifference: RingCheckRole["onDifference"]
): Effect.Effect<void> => {
  const own = idOf(ring)
  const compare = (node: string) =>
    // An empty `Ring` only asks, so the node does not record the caller's ring.
    Effect.flatMap(request(connections, node, greetWith({ Ring: "" })), ({ ring: others }) =>
      others && others !== own ? onDifference(node, own, others) : Effect.void
    )
  return Effect.forEach(asked, (node) => Effect.ignore(compare(node)), { concurrency: "unbounded", discard: true })
}
