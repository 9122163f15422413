/**
 * Checks whether the clients of some nodes use the same ring as the caller.
 */
import * as Effect from "effect/Effect"
import type { Role } from "../../core/model/RingId.js"
import type { Ring } from "../../core/ring/Ring.js"
import { idOf } from "../cluster/RingCheck.js"
import { request } from "../cluster/request.js"
import { greetWith } from "../protocol/Dialects.js"
import type { Connections } from "../transport/Transport.js"

/**
 * Asks each node in `asked` which ring its clients use, and calls `onDifference` if that differs from `ring`. A node
 * that does not say is skipped.
 */
export const compareRing = (
  connections: Connections,
  ring: Ring,
  asked: ReadonlyArray<string>,
  onDifference: Role["onDifference"]
): Effect.Effect<void> => {
  const own = idOf(ring)
  const compare = (node: string) =>
    Effect.flatMap(request(connections, node, greetWith({ Ring: "" })), ({ ring: others }) =>
      others && others !== own ? onDifference(node, own, others) : Effect.void
    )
  return Effect.forEach(asked, (node) => Effect.ignore(compare(node)), { concurrency: "unbounded", discard: true })
}
