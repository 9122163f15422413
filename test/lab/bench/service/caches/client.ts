/** This package's client for a place: on its nodes, or else on its Redis. */
import * as Layer from "effect/Layer"
import { Client, type GhostDB, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { host, optionsOfRedis, type Place } from "../../calls/Place.ts"

export const clientOf = ({ nodes = [], redis }: Place): Layer.Layer<GhostDB, unknown> => {
  const { url, ...timeouts } = optionsOfRedis(redis)
  if (nodes.length === 0) return Redis.layer({ url, ...timeouts })
  const client = Client.layer({ nodes: nodes.map((port) => `${host}:${port}`), ...timeouts })
  return Layer.provide(client, SocketTransport.layer)
}
