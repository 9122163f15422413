/**
 * A client whose requests a test can hold, count or fail in its transport.
 *
 * A wrapper around the service is no substitute, because a store takes other paths behind one: it shares no lookup,
 * reads no tag together with its entry, guesses no tag, and reads a key once more to take its fence. And a near cache
 * runs beneath a wrapper, so it has no request in flight while the wrapper holds a reply.
 */
import { Effect, Schedule } from "effect"
import { Client, GhostDB, type GhostDBOptions, TestCluster, type Transport } from "effect-ghostdb"
import { backendOf } from "../../src/core/backend/Service.ts"
import * as FakeTransport from "./FakeTransport.ts"

type Send = ReturnType<Transport.Connections["post"]>

/** Runs in the place of each request, which `send` carries out. The key is empty if the request has none. */
export type Tap = (command: string, key: string, send: Send) => Send

/** The reply of a node that is too busy. It fails the command, and the node does not count as dead. */
export const busy: Send = Effect.succeed({ status: 429, body: "" })

const keyIn = (body: string): string => (body.includes('"Gobj"') ? JSON.parse(body).Gobj.Key : "")

/**
 * A further client of the test cluster, whose requests pass through `tap` before they meet the injected faults. A
 * request that the tap holds does not time out.
 */
export const tapped = (tap: Tap, options: GhostDBOptions = {}) =>
  Effect.gen(function* () {
    const [{ connect }, { nodes }] = [backendOf(yield* GhostDB), yield* TestCluster]
    const { post, ...line } = yield* connect!({ attemptTimeout: 1000, maxReplyBytes: 2 ** 20 })
    const transport = FakeTransport.layer(
      (node, command, body) => tap(command, keyIn(body), post(node, command, body, Infinity)),
      line
    )
    return yield* Effect.orDie(Effect.provide(Client.make({ retry: Schedule.recurs(0), ...options, nodes }), transport))
  })

/** A tap that runs `effect` when the node has answered a `get`, before the client has the reply. */
export const afterGet =
  (effect: (key: string) => Effect.Effect<unknown, unknown>): Tap =>
  (command, key, send) =>
    command === "get" ? Effect.tap(send, () => Effect.orDie(effect(key))) : send
