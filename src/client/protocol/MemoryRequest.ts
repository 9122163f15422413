/**
 * The request that asks how full a node is. It is a ping with the member `Memory`, which other servers answer as a
 * plain ping.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { parse } from "../../core/model/JsonCodec.js"
import type { NodeMemory } from "../../core/model/NodeMemory.js"
import { notOk, ok } from "./Decode.js"
import type { Request } from "./Protocol.js"

const decode = Schema.decodeUnknownOption(
  Schema.Struct({
    Memory: Schema.Struct({
      bytes: Schema.Finite,
      maxBytes: Schema.Finite,
      maxEntries: Schema.Finite,
      evictions: Schema.Finite
    })
  })
)

export const memory: Omit<Request<Option.Option<NodeMemory>>, "whenTooLarge"> = {
  command: "ping",
  encode: () => '{"Memory":null}',
  decode: (reply) =>
    reply.status === 200 ? ok(Option.map(decode(parse(reply.body)), ({ Memory }) => Memory)) : notOk(reply)
}
