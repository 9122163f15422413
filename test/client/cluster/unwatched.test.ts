/** A node can be replaced while a client has no connection to it, and then no request fails to show that. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { CacheNode, Client, GhostDB, Transport } from "effect-ghostdb"
import { inProcess } from "../../support/clusters.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"

const store = GhostDB.forSchema(Schema.String, { prefix: "", ttl: "1 hour" })

for (const isIdle of [true, false]) {
  const end = isIdle ? "was closed as idle" : "was lost"
  it.effect(
    `a client uses the fences of a node that has replaced a published server, after its connection ${end}`,
    () =>
      Effect.gen(function* () {
        let node = yield* CacheNode.make({ emulateQuirks: true })
        const layer = FakeTransport.layer((_, command, body) => node.handle(command, body))
        const transport = yield* Effect.provide(Transport.Transport, layer)
        const listeners: Array<Parameters<typeof transport.connect>[1]> = []
        const client = Effect.provideService(Client.make({ nodes: ["a"], metrics: false }), Transport.Transport, {
          connect: (settings, onDisconnect) => {
            listeners.push(onDisconnect)
            return transport.connect(settings)
          }
        })
        const db = yield* client
        yield* db.get("key")
        for (const onDisconnect of listeners) onDisconnect?.("a", isIdle)
        node = yield* CacheNode.make()
        const other = inProcess(yield* client)
        yield* inProcess(db)(store.getOrElse("key", Effect.as(other(store.put("key", "new")), "old")))
        expect(yield* other(store.get("key"))).toEqual(Option.some("new"))
      })
  )
}
