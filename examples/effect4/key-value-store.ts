/** Code written for the `KeyValueStore` of `effect/persistence`, running on an embedded GhostDB cluster. */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer, Option, Schema } from "effect"
import { KeyValueStore } from "effect/persistence"
import { Client, NodeServer, SocketTransport } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"

const Session = Schema.Struct({ user: Schema.String, since: Schema.Date })

const program = Effect.gen(function* () {
  const store = yield* KeyValueStore.KeyValueStore

  yield* store.set("motd", "hello")
  yield* Console.log(yield* store.modify("motd", (text) => `${text}, world`))

  yield* store.set("thumbnail", Uint8Array.of(137, 80, 78, 71))
  yield* Console.log(`${(yield* store.getUint8Array("thumbnail"))?.length} bytes`)

  const sessions = KeyValueStore.toSchemaStore(KeyValueStore.prefix(store, "session/"), Session)
  yield* sessions.set("s1", { user: "ada", since: new Date(0) })
  const { since, user } = Option.getOrThrow(yield* sessions.get("s1"))
  yield* Console.log(`${user}, since ${since.toISOString()}`)

  yield* store.clear
  yield* Console.log(`after clear: ${(yield* store.get("motd")) ?? "nothing"}`)
})

const cluster = NodeServer.cluster({ nodes: 3 }).pipe(
  Effect.map((servers) => Client.layer({ nodes: servers.map(({ address }) => address) })),
  Layer.unwrap,
  Layer.provide(SocketTransport.layer)
)

const store = GhostDBKeyValueStore.layer({ prefix: "my-app", ttl: 3600 }).pipe(Layer.provide(cluster))

program.pipe(Effect.provide(store), NodeRuntime.runMain)
