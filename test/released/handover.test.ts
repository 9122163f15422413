/** Earlier releases know of no filter of written keys. Beside them, the owner must lose too much rather than too little. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Schedule, TestClock } from "effect"
import * as FakeTransport from "../support/FakeTransport.js"
import { overflow } from "../support/overflow.js"
import { load, sources } from "./releases.js"

for (const earlier of ["client", "owner"] as const) {
  it.scoped(`a key in a stand-in's filter is not served by its owner if the ${earlier} is of the last release`, () =>
    Effect.gen(function* () {
      const release = yield* Effect.promise(() => load("0.1.0-7e3bb5f"))
      const [ofClient, ofOwner] = earlier === "client" ? [release, sources] : [sources, release]
      const nodes = { a: yield* ofOwner.CacheNode.make(), b: yield* sources.CacheNode.make() }
      const ring = sources.Ring.make(["a", "b"])
      const key = Array.from({ length: 1000 }, (_, i) => `key:${i}`).find(
        (key) => sources.Ring.owner(ring, key) === "a"
      )!
      let isDown = false
      const transport = FakeTransport.layer((node, command, body) =>
        node === "a" && isDown
          ? Effect.fail({ reason: "Refused", detail: "down" })
          : nodes[node === "a" ? "a" : "b"].handle(command, body)
      )
      const connect = Effect.provide(
        ofClient.Client.make({ nodes: ["a", "b"], retry: Schedule.stop, revive: Schedule.stop }),
        transport
      )
      const db = yield* connect
      yield* db.put(key, "old")
      isDown = true
      yield* nodes.a.stop
      yield* overflow(nodes.b, "a")
      yield* db.delete(key)
      yield* TestClock.adjust("1 second")
      yield* nodes.a.start({ keep: true })
      isDown = false
      expect(yield* nodes.a.size).toBe(1)
      expect(yield* (yield* connect).get(key)).toEqual(Option.none())
    })
  )
}
