/** The command `count`, by which this package's nodes count a rate limit: sent like `add`, answered like `get`. */
import * as Schema from "effect/Schema"
import { parse } from "../../core/model/JsonCodec.ts"
import type { CountReply, CountRequest } from "../../core/model/RateLimitProtocol.ts"
import type { Reply } from "../../core/model/Wire.ts"
import { bad, ok } from "./Decode.ts"
import type { Protocol, Request } from "./Protocol.ts"

/** `UNKNOWN`: the node has no such command. `NOT_STORED`: the request or the count is too large. */
export type CountResult = CountReply | "UNKNOWN" | "NOT_STORED"

const isCountReply = Schema.is(
  Schema.Struct({
    now: Schema.Finite,
    count: Schema.optional(Schema.Struct({ tokens: Schema.Finite, at: Schema.Finite, until: Schema.Finite }))
  })
)

const isUnknownCommand = Schema.is(Schema.Struct({ Error: Schema.Literal("INVALID_COMMAND_ERR") }))

/**
 * Whether a reply says that the node lacks the command. A v1 node answers an unknown command with 404. The other
 * statuses are those of a proxy that passes known paths only.
 */
const isUnknown = ({ body, status }: Reply): boolean =>
  status === 200 ? isUnknownCommand(parse(body)) : status >= 403 && status <= 405

export const count = (protocol: Protocol, key: string, request: CountRequest): Request<CountResult> => {
  const { command, decode, encode } = protocol.get(key)
  // A raft server would write an unknown command to its log, so it gets a plain `get`, and the result is `UNKNOWN`.
  // This happens only if the client did not know the node's dialect when the command began.
  if (protocol.dialect === "raft") {
    return {
      command,
      encode,
      whenTooLarge: "NOT_STORED",
      decode: (reply) => {
        const found = decode(reply)
        return found.ok ? ok("UNKNOWN") : found
      }
    }
  }
  return {
    command: "count",
    encode: protocol.add(key, () => JSON.stringify(request), 0).encode,
    whenTooLarge: "NOT_STORED",
    decode: (reply) => {
      const found = decode(reply)
      if (!found.ok) return isUnknown(reply) ? ok("UNKNOWN") : found
      if (found.answer._tag === "Miss") return ok("NOT_STORED")
      const value: unknown = found.answer.value
      return isCountReply(value) ? ok(value) : bad("the value is not an answer to a count")
    }
  }
}
