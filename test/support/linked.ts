/** A real server, with clients that reach it directly or over a link that a test can interrupt. */
import { Effect, type Scope } from "effect"
import { Client, type GhostDBOptions, type GhostDBService, NodeServer, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { ownPrefix } from "../redis/observed.ts"
import { isInstalled } from "../redis/programs.ts"
import { shared } from "../redis/shared.ts"
import * as Link from "./Link.ts"

type Options = Pick<GhostDBOptions, "attemptTimeout" | "deadline" | "failOpen">

export interface Linked {
  readonly link: Link.Link
  readonly linked: GhostDBService
  readonly direct: GhostDBService
}

const onNode = Effect.fnUntraced(function* (options: Options = {}) {
  const server = yield* NodeServer.make({ port: 0 })
  const link = yield* Link.make(server.port)
  const client = (address: string, own: Options) =>
    Effect.provide(Client.make({ ...own, nodes: [address] }), SocketTransport.layer)
  return { link, linked: yield* client(link.address, options), direct: yield* client(server.address, {}) }
})

const onRedis = Effect.fnUntraced(function* (options: Options = {}) {
  const [[port = 0], prefix] = [yield* shared("server"), ownPrefix()]
  const link = yield* Link.make(port)
  const linked = yield* Redis.make({ ...options, url: `redis://${link.address}`, prefix })
  return { link, linked, direct: yield* Redis.make({ url: `redis://127.0.0.1:${port}`, prefix }) }
})

/** The options are those of the client behind the link. */
export const servers: ReadonlyArray<
  readonly [name: string, start: (options?: Options) => Effect.Effect<Linked, unknown, Scope.Scope>, isSkipped: boolean]
> = [
  ["a node", onNode, false],
  ["Redis", onRedis, !isInstalled]
]
