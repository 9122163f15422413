/** Shows whose `fetch` or options a request was sent with, by its header `sender`. */
import { Effect } from "effect"
import { CacheNode } from "effect-ghostdb"
import { requestListener } from "../../src/server/production/RequestListener.ts"
import { listen } from "../client/discovery/listen.ts"

/** A `fetch` that names a sender, as a service's own would add its token. */
export const fetchAs =
  (sender: string): typeof fetch =>
  (input, init) => {
    const headers = new Headers(init?.headers)
    headers.set("sender", sender)
    return fetch(input, { ...init, headers })
  }

/** A node that also serves a nodes file with its own address, at each path that ends with `.conf`. */
export const recordingNode = Effect.gen(function* () {
  const node = yield* CacheNode.make()
  const answer = requestListener({
    handle: (command, body) => node.unsafeHandle(command, body, 0),
    reset: (socket) => socket.resetAndDestroy()
  })
  /** The sender of the last request for each path. */
  const senders = new Map<string, unknown>()
  const address = yield* listen((request, response) => {
    const { headers, url = "" } = request
    senders.set(url, headers.sender ?? "nobody")
    if (url.endsWith(".conf")) response.end(headers.host)
    else answer(request, response)
  })
  /** Runs an effect that requests a path, and gives the sender that the node has seen. */
  const senderOf = <E, R>(send: Effect.Effect<unknown, E, R>, path: string) => Effect.map(send, () => senders.get(path))
  return { address, senders, senderOf }
})
