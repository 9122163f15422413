/** A process that is cut off from the node `a` has put a value on `b`, and another process writes its key on `a`. */
import { describe, expect } from "@effect/vitest"
import { Effect, Option } from "effect"
import { GhostDB } from "effect-ghostdb"
import { anotherProcess } from "../../support/clusters.ts"
import { type ProcessOptions, store, test, textOn, type World } from "./world.ts"

type Call = Effect.Effect<unknown, unknown, GhostDB>

const tag = textOn("abc", "\u0001tag:")
const carts = store("c", { tags: [tag] })
const key = textOn("abc", "c:")
const cart = Effect.map(carts.get(key), Option.getOrUndefined)

/** The time within which a write reaches the cut-off process, in milliseconds. */
const bound = 1500

const partitioned = Effect.fnUntraced(function* ({ start }: World, options: ProcessOptions = {}) {
  const [healthy, cutOff] = [yield* start(options), yield* start(options)]
  yield* healthy.run(cart)
  cutOff.cuts.set("a", "refused")
  yield* cutOff.run(carts.put(key, 7))
  expect(yield* cutOff.run(cart)).toBe(7)
  return { cutOff, healthy }
})

describe("the value ends", () => {
  const endsBy = (name: string, write: Call, options?: ProcessOptions) =>
    test(name, function* (world) {
      const { cutOff, healthy } = yield* partitioned(world, options)
      yield* Effect.andThen(healthy.run(write), Effect.sleep(bound))
      expect(yield* cutOff.run(cart)).toBeUndefined()
    })

  endsBy("by delete", carts.delete(key))
  endsBy("by put", carts.put(key, 8))
  endsBy("by refresh", carts.refresh(key, Effect.succeed(8)))
  endsBy("by invalidating", carts.invalidating(key)(Effect.void))
  endsBy("by its tag", GhostDB.expireTags([tag]))
  endsBy("by a plain command", GhostDB.delete(`c:${key}`))
  endsBy("in a near cache", carts.delete(key), { near: "consistent" })
  endsBy("on Workers", carts.delete(key), { isolatesCallers: true })
  endsBy("behind a wrapper", carts.delete(key), { wrap: anotherProcess })

  test("by a script that comes long after the claim was withdrawn", function* (world) {
    const { cutOff, healthy } = yield* partitioned(world)
    yield* Effect.all([Effect.sleep(bound), healthy.read, Effect.sleep(60_000)])
    const script = yield* world.start()
    yield* Effect.andThen(script.run(carts.delete(key)), script.exit)
    expect(yield* cutOff.run(cart)).toBeUndefined()
  })
})

describe("the value stays", () => {
  const staysAfter = (name: string, call: Call) =>
    test(name, function* (world) {
      const { cutOff, healthy } = yield* partitioned(world)
      yield* Effect.all([Effect.sleep(bound), healthy.run(call), Effect.sleep(bound)])
      expect(yield* cutOff.run(cart)).toBe(7)
    })

  staysAfter("after a load", carts.getOrElse(key, Effect.succeed(0)))
  staysAfter("after a put of another key with its tag", carts.put(textOn("abc", "c:", 1), 8))
  staysAfter("after a tenant's removal of the same key", GhostDB.withNamespace(carts.delete(key), "x"))

  test("if it is put after a removal, which is forwarded later and then repeated", function* (world) {
    const { cutOff, healthy } = yield* partitioned(world)
    yield* healthy.run(Effect.ignore(carts.invalidating(key)(Effect.fail("no"))))
    yield* Effect.all([Effect.sleep(10), cutOff.run(carts.put(key, 9)), Effect.sleep(10_000)])
    expect(yield* cutOff.run(cart)).toBe(9)
  })

  test("if all miss the node", function* ({ start, stop }) {
    const { run } = yield* start()
    yield* Effect.all([run(cart), stop("a"), run(carts.put(key, 7)), Effect.sleep(bound)])
    expect(yield* run(cart)).toBe(7)
  })
})

test("nothing is forwarded soon after an ordinary outage", function* ({ restart, start, stop, watch }) {
  const { sent, write } = yield* start()
  const writes = watch(Effect.as(write, Infinity), 3000)
  yield* Effect.all([writes, stop("a"), writes, restart("a"), writes])
  sent.length = 0
  yield* writes
  expect(new Set(sent)).toEqual(new Set(["get"]))
})
