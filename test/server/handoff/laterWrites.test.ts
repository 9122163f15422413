/** A process that is cut off from the node `a` writes on `b`. Its hint ends what `a` had before, and nothing later. */
import { describe, expect } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { type ProcessOptions, store, test, textOn, type World } from "../../cache/partitions/world.ts"

type Call = Effect.Effect<unknown, unknown, GhostDB>

const carts = store("c")
const id = textOn("abc", "c:")
const key = `c:${id}`

interface Ways {
  readonly read: Effect.Effect<Option.Option<unknown>, unknown, GhostDB>
  /** The writes of the cut-off process. */
  readonly ends: Record<string, Call>
  /** The writes of the other one, which store 2. */
  readonly stores: Record<string, Call>
}

const ofStore: Ways = {
  read: carts.get(id),
  ends: {
    delete: carts.delete(id),
    deleteMany: carts.deleteMany([id, "other"]),
    expire: carts.expire(id),
    invalidating: carts.invalidating(id)(Effect.void),
    "a failed invalidating": Effect.ignore(carts.invalidating(id)(Effect.fail("no"))),
    put: carts.put(id, 1)
  },
  stores: { put: carts.put(id, 2), putMany: carts.putMany([[id, 2]]), add: carts.add(id, 2) }
}

const plain: Ways = {
  read: GhostDB.get(key),
  ends: { delete: GhostDB.delete(key), deleteMany: GhostDB.deleteMany([key, "other"]), put: GhostDB.put(key, 1) },
  stores: { put: GhostDB.put(key, 2), putMany: GhostDB.putMany([[key, 2]]), add: GhostDB.add(key, 2) }
}

/** Both processes have used `a`, and then one has lost it. */
const partitioned = Effect.fnUntraced(function* ({ start }: World, { read }: Ways, options: ProcessOptions = {}) {
  const [healthy, cutOff] = [yield* start({ ...options, skew: 0 }), yield* start(options)]
  yield* Effect.all([healthy.run(read), cutOff.run(read)])
  cutOff.cuts.set("a", "silent")
  yield* Effect.andThen(Effect.ignore(cutOff.run(read)), Effect.sleep(3000))
  const value = Effect.map(healthy.run(read), Option.getOrUndefined)
  /** The values after the healthy process has met the hints on `b`, and after the link has returned. */
  const outcome = Effect.gen(function* () {
    const elsewhere = healthy.run(GhostDB.get(textOn("bac", "")))
    yield* Effect.replicateEffect(Effect.andThen(Effect.sleep(1000), elsewhere), 8)
    const during = yield* value
    cutOff.cuts.clear()
    yield* Effect.sleep(4000)
    return [during, yield* value, Option.getOrUndefined(yield* cutOff.run(read))]
  })
  return { cutOff, healthy, outcome, value }
})

/** More than the travel time of two messages, by which a hint seems later than it was. */
const moment = Effect.sleep(3)

for (const [kind, ways] of Object.entries({ "a store": ofStore, "plain commands": plain })) {
  describe(`with ${kind}, a cut-off process's`, () => {
    const { put = Effect.void } = ways.stores
    const { delete: remove = Effect.void } = ways.ends
    const inBothOrders = (name: string, end: Call, write: Call, options?: ProcessOptions) => {
      test(`${name} that is later stays`, function* (world) {
        const { cutOff, healthy, outcome } = yield* partitioned(world, ways, options)
        yield* Effect.all([cutOff.run(end), moment, healthy.run(write)])
        expect(yield* outcome).toEqual([2, 2, 2])
      })
      test(`${name} that is earlier ends`, function* (world) {
        const { cutOff, healthy, outcome } = yield* partitioned(world, ways, options)
        yield* Effect.all([healthy.run(write), cutOff.run(end)])
        expect(yield* outcome).toEqual([undefined, undefined, undefined])
      })
    }
    for (const [name, end] of Object.entries(ways.ends)) inBothOrders(`${name}: a put`, end, put)
    for (const [name, write] of Object.entries(ways.stores).slice(1)) inBothOrders(`delete: a ${name}`, remove, write)
    for (const skew of [-600_000, 600_000]) inBothOrders(`delete, ${skew} ms off: a put`, remove, put, { skew })
    inBothOrders("delete, with near caches: a put", remove, put, { near: "consistent" })

    test("delete spares a later put if only the return of the link brings the hint", function* (world) {
      const { cutOff, healthy, value } = yield* partitioned(world, ways)
      healthy.cuts.set("b", "silent")
      yield* Effect.all([cutOff.run(remove), moment, healthy.run(put), Effect.sleep(5000)])
      cutOff.cuts.clear()
      yield* Effect.sleep(4000)
      expect(yield* value).toBe(2)
    })

    test("second delete ends the put that its first one would spare", function* (world) {
      const { cutOff, healthy, outcome } = yield* partitioned(world, ways)
      yield* Effect.all([cutOff.run(remove), moment, healthy.run(put), cutOff.run(remove)])
      expect(yield* outcome).toEqual([undefined, undefined, undefined])
    })

    test("delete ends an earlier put although its hint travels slowly", function* (world) {
      const { cutOff, healthy, outcome } = yield* partitioned(world, ways)
      yield* Effect.all([healthy.run(put), cutOff.run(remove)])
      for (const node of ["a", "b"]) healthy.lags.set(node, 90)
      expect((yield* outcome).slice(1)).toEqual([undefined, undefined])
    })
  })
}

describe("a cut-off process's delete", () => {
  test("spares a later add that replaces an expired entry", function* (world) {
    const brief = GhostDB.store("c", Schema.Number, { ttl: "1 second" })
    const { cutOff, healthy, outcome } = yield* partitioned(world, ofStore)
    yield* Effect.all([healthy.run(brief.put(id, 0)), Effect.sleep(2000), cutOff.run(carts.delete(id)), moment])
    expect(yield* healthy.run(carts.add(id, 2))).toBe("STORED")
    expect(yield* outcome).toEqual([2, 2, 2])
  })

  test("ends an earlier value that a later add has not replaced", function* (world) {
    const { cutOff, healthy, outcome } = yield* partitioned(world, plain)
    yield* Effect.all([healthy.run(GhostDB.put(key, 0)), cutOff.run(GhostDB.delete(key)), moment])
    expect(yield* healthy.run(GhostDB.add(key, 2))).toBe("NOT_STORED")
    expect(yield* outcome).toEqual([undefined, undefined, undefined])
  })

  const slowly = Effect.delay(Effect.succeed(0), 100)
  for (const [name, load] of Object.entries({
    load: carts.getOrElse(id, slowly),
    refresh: carts.refresh(id, slowly)
  })) {
    test(`ends the value of a ${name} that began before it, and is stored after it`, function* (world) {
      const { cutOff, healthy, outcome } = yield* partitioned(world, ofStore)
      yield* Effect.all([healthy.run(load), Effect.delay(cutOff.run(carts.delete(id)), 20)], { concurrency: 2 })
      expect(yield* outcome).toEqual([undefined, undefined, undefined])
    })
  }

  test("ends a put that was sent before it, and arrives after it", function* (world) {
    const { cutOff, outcome } = yield* partitioned(world, plain)
    const Stamp = `late 0 1 ${yield* Effect.clockWith((clock) => clock.currentTimeMillis)} 100`
    yield* Effect.all([Effect.sleep(10), cutOff.run(GhostDB.delete(key)), Effect.sleep(200)])
    const put = JSON.stringify({ Gobj: { Key: key, Value: 0, TTL: -1 }, Fence: "", Stamp })
    expect((yield* world.nodes.a.handle("put", put)).body).toContain('"STORED"')
    expect(yield* outcome).toEqual([undefined, undefined, undefined])
  })

  test("ends another SDK's put that has waited in the socket of a stopped node", function* ({
    nodes,
    restart,
    start,
    stop
  }) {
    const { run } = yield* start()
    yield* Effect.all([run(plain.read), stop("a"), run(GhostDB.delete(key)), moment, restart("a")])
    yield* nodes.a.handle("put", JSON.stringify({ Gobj: { Key: key, Value: 0, TTL: -1 } }))
    yield* Effect.sleep(3000)
    expect(yield* run(plain.read)).toEqual(Option.none())
  })
})
