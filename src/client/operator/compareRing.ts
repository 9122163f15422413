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

/** Compares a ring with the one that the clients of some nodes use. A node that does not tell is passed over. */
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
