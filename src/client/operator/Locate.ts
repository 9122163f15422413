/** Asks a node of this package, or a gateway, how long it keeps an entry and which server holds it. */
import * as Effect from "effect/Effect"
import { isRecord, parse } from "../../core/model/JsonCodec.js"
import { request } from "../cluster/request.js"
import { ok } from "../protocol/Decode.js"
import { greet } from "../protocol/Dialects.js"
import type { Connections } from "../transport/Transport.js"

/** Where an entry is, and for how long. A member is undefined if the server does not tell it. */
export interface Located {
  /** The milliseconds until the server drops the entry; `Infinity` for never. */
  readonly keptFor?: number | undefined
  /** The key's server behind a gateway. */
  readonly server?: string | undefined
}

const read = (reply: unknown): Located => {
  const { KeptFor, Server } = isRecord(reply) ? reply : {}
  return {
    keptFor: KeptFor === null ? Infinity : typeof KeptFor === "number" ? KeptFor : undefined,
    server: typeof Server === "string" ? Server : undefined
  }
}

export const locate = (connections: Connections, node: string, key: string): Effect.Effect<Located> =>
  Effect.gen(function* () {
    // Only nodes of this package are asked, because a published raft server would write the unknown command into its
    // log.
    if (!(yield* request(connections, node, greet)).replaces) return {}
    return yield* request(connections, node, {
      command: "locate",
      encode: () => JSON.stringify({ Key: key }),
      decode: ({ body }) => ok(read(parse(body)))
    })
  }).pipe(Effect.orElseSucceed(() => ({})))
