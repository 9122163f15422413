/** The command `ring`, by which a client sends a node the id of its hash ring, to learn if other clients differ. */
import type { Announcement } from "../../core/model/RingId.ts"
import { bad, fromJson, ok } from "./Decode.ts"
import { hasRing } from "./Extensions.ts"
import type { OwnRequest } from "./HandoffRequests.ts"

/** The answer is the id of the ring that the node's clients use. */
export const reminder = (announcement: Announcement): OwnRequest<string> => ({
  command: "ring",
  encode: () => JSON.stringify(announcement),
  decode: fromJson((document) => (hasRing(document) ? ok(document.Ring) : bad("the body names no ring")))
})
