/** A node that answers pings, and whose replies to commands never end. */

import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Option, Schedule } from "effect"
import { FetchHttpClient } from "effect/http"
import { Client, FetchTransport, GhostDB, HttpClientTransport, SocketTransport } from "effect-ghostdb"
import { topologyNow } from "../support/clients.ts"
import * as HostileServer from "../support/HostileServer.ts"

const transports = {
  sockets: SocketTransport.layer,
  fetch: FetchTransport.layer,
  "an HttpClient": Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer)
}

const dripping =
  (head: string, piece: string): HostileServer.Behaviour =>
  ({ write }) =>
    Effect.andThen(write(`HTTP/1.1 200 OK\r\n${head}`), Effect.forever(Effect.delay(write(piece), "50 millis")))

const replies: Record<string, HostileServer.Behaviour> = {
  "a body of 64 KiB after another": dripping("Content-Length: 60000000\r\n\r\n", "x".repeat(64 * 1024)),
  "chunks of little but extensions": dripping(
    "Transfer-Encoding: chunked\r\n\r\n",
    `1;${"x".repeat(1000)}\r\n \r\n`.repeat(65)
  ),
  "one header after another": dripping("", "X-More: 1\r\n"),
  "a body until the connection closes, which stays open": ({ body, write }) => write(`HTTP/1.1 200 OK\r\n\r\n${body}`)
}

describe.concurrent.each(Object.entries(transports))("over %s, a node is found dead that sends", (_, transport) => {
  for (const [what, reply] of Object.entries(replies)) {
    it.live(what, () =>
      Effect.gen(function* () {
        const [endless, sound] = [yield* HostileServer.make(), yield* HostileServer.make()]
        const [key] = HostileServer.keysOf([endless, sound], endless, 1)
        yield* endless.behave(reply)
        sound.values.set(key, "found")
        const options = {
          nodes: [endless.address, sound.address],
          replicas: HostileServer.replicas,
          attemptTimeout: "500 millis",
          deadline: "1500 millis",
          revive: Schedule.spaced("1 hour")
        } as const
        yield* Effect.gen(function* () {
          assert.deepStrictEqual(yield* Effect.retry(GhostDB.get(key), Schedule.forever), Option.some("found"))
          assert.deepStrictEqual(
            (yield* topologyNow).dead.map(({ failure, node }) => [node, failure.reason]),
            [[endless.address, "AttemptTimeout"]]
          )
        }).pipe(Effect.provide(Layer.provide(Client.layer(options), transport)))
      })
    )
  }
})
