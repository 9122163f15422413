/** Asks how full a node is, by a ping with the member `Memory`. Other servers answer it as a plain ping. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { NodeMemory } from "../../core/model/NodeMemory.ts"
import { fromJson, ok } from "./Decode.ts"
import type { Request } from "./Protocol.ts"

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
  decode: fromJson((document) => ok(Option.map(decode(document), ({ Memory }) => Memory)))
}
