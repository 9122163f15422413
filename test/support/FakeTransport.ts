import { Effect, Layer } from "effect"
import { Transport } from "effect-ghostdb"
import { stringOf } from "../../src/core/model/JsonCodec.ts"

type Post = Transport.Connections["post"]

/** A transport whose nodes are simulated by a function. */
export const layer = (
  post: (node: string, command: string, body: string) => ReturnType<Post>,
  connections: Partial<Transport.Connections> = {}
): Layer.Layer<Transport.Transport> =>
  Layer.succeed(Transport.Transport, {
    connect: () =>
      Effect.succeed({
        post: (node, command, body) =>
          Effect.suspend(() => {
            const text = Transport.textOf(body)
            return text === undefined ? Effect.succeed(Transport.withheld) : post(node, command, stringOf(text))
          }),
        interrupt: () => Effect.void,
        release: () => Effect.void,
        ...connections
      })
  })

/** A v2 reply with this message and a value of 1. */
export const reply = (message: string) => ({
  status: 200,
  body: `{"Gobj":{"Key":"","Value":1,"TTL":-1},"Status":1,"Message":"${message}","Error":""}`
})

/** A v2 node that answers every get with a hit. */
export const hit: Post = (_, command) => Effect.succeed(reply(command === "ping" ? "Pong!" : "OK"))
