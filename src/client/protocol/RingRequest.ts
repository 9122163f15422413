/** The command `ring`, by which a client reminds a node of its ring. */
import { isRecord, parse } from "../../core/model/JsonCodec.js"
import { type Claim, isIdOrEmpty } from "../../core/model/RingId.js"
import { bad, ok } from "./Decode.js"
import type { OwnRequest } from "./HandoffRequests.js"

/** The request that tells a node the client's ring. The answer is the id of the ring that the node's clients use. */
export const reminder = (claim: Claim): OwnRequest<string> => ({
  command: "ring",
  encode: () => JSON.stringify(claim),
  decode: ({ body }) => {
    const reply = parse(body)
    return isRecord(reply) && isIdOrEmpty(reply.Ring) ? ok(reply.Ring) : bad("the body names no ring")
  }
})
