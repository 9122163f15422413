/** Asks a node of this package, or a gateway, how long it keeps an entry and which server holds it. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Fence from "../../core/model/Fence.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { request } from "../cluster/ownRequest.ts"
import { fromJson, ok } from "../protocol/Decode.ts"
import { greet } from "../protocol/Dialects.ts"
import type { Connections } from "../transport/Transport.ts"

/** Where an entry is, and for how long. A member is undefined if the server does not tell it. */
export interface Located {
  /** The milliseconds until the server drops the entry; `Infinity` for never. */
  readonly keptFor?: number | undefined
  /** Whether the server has no entry under the key. Only a node of this package tells that. */
  readonly isAbsent?: boolean | undefined
  /** The key's server behind a gateway. */
  readonly server?: string | undefined
}

const hasLifetime = Schema.is(Schema.Struct({ KeptFor: Schema.NullOr(Schema.Number) }))
const hasServer = Schema.is(Schema.Struct({ Server: Schema.String }))

const read = (document: unknown, isGateway: boolean): Located => ({
  isAbsent: !isGateway && !hasLifetime(document),
  keptFor: hasLifetime(document) ? (document.KeptFor ?? Infinity) : undefined,
  server: hasServer(document) ? document.Server : undefined
})

export const locate = Effect.fnUntraced(
  function* (connections: Connections, node: string, key: string): Effect.fn.Return<Located, Fault> {
    // GhostDB's own Go servers lack this command, and one that replicates by raft would write it into its log. So a
    // ping comes first. Only this package's nodes and gateways (its proxies in front of other servers) answer it with
    // `replaces`, "my put replaces the old entry". A gateway also puts the constant `Fence.byKey` into `fence`.
    const { fence, replaces } = yield* request(connections, node, greet)
    if (!replaces) return {}
    return yield* request(connections, node, {
      command: "locate",
      encode: () => JSON.stringify({ Key: key }),
      decode: fromJson((document) => ok(read(document, fence === Fence.byKey)))
    })
  },
  Effect.orElseSucceed((): Located => ({}))
)
