/** The filter of written keys between releases. 0.1.0 knows of none: beside it, the owner must lose too much rather than too little. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Schedule } from "effect"
import * as FakeTransport from "../support/FakeTransport.ts"
import { overflow } from "../support/overflow.ts"
import * as TestClock from "../support/TestClock.ts"
import { codeSince, load, previous, sources } from "./releases.ts"

const clients = (await codeSince("0.1.0-7e3bb5f")).map(({ name }) => [name, "client"] as const)

for (const [name, earlier] of [...clients, [previous, "owner"], [previous, "stand-in"]] as const) {
  it.effect(`a key in a stand-in's filter is not served by its owner if the ${earlier} is of ${name}`, () =>
    Effect.gen(function* () {
      const release = yield* Effect.promise(() => load(name))
      const of = (part: typeof earlier) => (part === earlier ? release : sources)
      const nodes = { a: yield* of("owner").CacheNode.make(), b: yield* of("stand-in").CacheNode.make() }
      const ring = sources.Ring.make(["a", "b"])
      const [key = "", untouched = ""] = Array.from({ length: 1000 }, (_, i) => `key:${i}`).filter(
        (key) => sources.Ring.owner(ring, key) === "a"
      )
      let isDown = false
      const transport = FakeTransport.layer((node, command, body) =>
        node === "a" && isDown
          ? Effect.fail({ reason: "Refused", detail: "down" })
          : nodes[node === "a" ? "a" : "b"].handle(command, body)
      )
      const connect = Effect.provide(
        of("client").Client.make({ nodes: ["a", "b"], retry: Schedule.recurs(0), revive: Schedule.recurs(0) }),
        transport
      )
      const db = yield* connect
      yield* db.put(key, "old")
      yield* db.put(untouched, "kept")
      isDown = true
      yield* nodes.a.stop
      yield* overflow(nodes.b, "a")
      yield* db.delete(key)
      yield* TestClock.adjust("1 second")
      yield* nodes.a.start({ keep: true })
      isDown = false
      expect(yield* nodes.a.size).toBe(2)
      const later = yield* connect
      expect(yield* later.get(key)).toEqual(Option.none())
      if (name !== "0.1.0-7e3bb5f") expect(yield* later.get(untouched)).toEqual(Option.some("kept"))
    })
  )
}
