/** One process is cut off from the node `a`, which another one still reaches. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Request, Schema } from "effect"
import { GhostDB, type GhostDBService, Resolver } from "effect-ghostdb"
import { gossipKey } from "../../../src/core/model/FallbackFields.ts"
import { anotherProcess } from "../../support/clusters.ts"
import * as Requests from "../../support/Requests.ts"
import { type Cut, key, makeWorld, type ProcessOptions, prices, store, test, textOn, type World } from "./world.ts"

/** An old value lasts at most so many milliseconds. */
const bound = 1500

type Call<A> = Effect.Effect<A, unknown, GhostDB>

class Price extends Request.TaggedClass("Price")<object, number, never> {}

const exact = GhostDB.forSchema(Schema.Number, { prefix: "p:", ttl: "1 hour", expiry: "exact" })
const plain = GhostDB.forSchema(Schema.Number, { prefix: "p:" })
const tag = textOn("abc", "\u0001tag:")
const tagged = store("t", { tags: [tag] })
const pages = store("o")
const page = textOn("cab", "o:")
const removal = prices.delete(key)

/** The ways to read the price, each with its invalidation. */
const ways: Record<string, readonly [read: (load: World["load"]) => Call<number>, invalidate: Call<unknown>]> = {
  getOrElse: [(load) => prices.getOrElse(key, load), removal],
  "getOrElse with a lock": [(load) => prices.getOrElse(key, load, { lock: true, staleFor: "1 hour" }), removal],
  getOrElseMany: [
    (load) =>
      prices
        .getOrElseMany([key], () => Effect.map(load, (row) => [[key, row] as const]))
        .pipe(Effect.map((rows) => rows.get(key) ?? 0)),
    removal
  ],
  get: [
    (load) =>
      Effect.flatMap(
        prices.get(key),
        Option.match({ onSome: Effect.succeed, onNone: () => prices.refresh(key, load) })
      ),
    removal
  ],
  "a resolver": [
    (load) => {
      const source = Requests.makeBatched((all: ReadonlyArray<Price>) =>
        Effect.forEach(all, (one) => Effect.flatMap(load, (row) => Requests.succeed(one, row)), { discard: true })
      )
      return Effect.request(new Price(), Resolver.cached(source, { store: prices, key: () => key }))
    },
    removal
  ],
  forSchema: [(load) => exact.getOrElse(key, load), exact.delete(key)],
  "plain JSON": [(load) => plain.getOrElse(key, load), plain.delete(key)],
  "a tag on the node": [(load) => tagged.getOrElse(textOn("cab", "t:"), load), GhostDB.expireTags([tag])],
  "an outer value": [
    (load) => pages.getOrElse(page, prices.getOrElse(key, load)),
    Effect.andThen(removal, pages.delete(page))
  ]
}

const tenant = (client: GhostDBService): GhostDBService => ({
  ...client,
  get: (key) => client.get(`${key}!`),
  put: (key, value, ttl) => client.put(`${key}!`, value, ttl),
  add: (key, value, ttl) => client.add(`${key}!`, value, ttl),
  delete: (key) => client.delete(`${key}!`)
})

/** Both processes read for a while, one writes, and both go on reading. */
const bothWays = (name: string, cut: Cut, way: string, options: ProcessOptions, servers?: "Go servers") => {
  for (const writer of ["cut-off", "healthy"] as const) {
    const [read, invalidate] = ways[way]!
    test(
      `${name}, if the ${writer} process writes`,
      function* ({ db, load, start, watch }) {
        const [healthy, cutOff] = [yield* start(options), yield* start(options)]
        const watchBoth = (millis?: number) =>
          Effect.forEach([healthy, cutOff], ({ run }) => watch(run(read(load)), millis), { concurrency: 2 })
        yield* watchBoth(300)
        cutOff.cuts.set("a", cut)
        yield* watchBoth(cut === "silent" ? 4000 : 1500)
        db.row++
        yield* (writer === "healthy" ? healthy : cutOff).run(invalidate)
        expect(Math.max(...(yield* watchBoth()))).toBeLessThan(way === "an outer value" ? 2 * bound : bound)
      },
      servers
    )
  }
}

describe("in a partial partition, an old value lasts about a second", () => {
  for (const way of Object.keys(ways)) bothWays(`with ${way}`, "refused", way, {})
  for (const way of ["getOrElse", "a tag on the node", "an outer value"])
    bothWays(`on Go servers, with ${way}`, "refused", way, {}, "Go servers")
  bothWays("when packets are lost", "silent", "getOrElse", {})
  for (const near of ["consistent", "eventual"] as const)
    bothWays(`in a near cache that is ${near}`, "refused", "getOrElse", { near })
  bothWays("on Workers", "refused", "getOrElse", { isolatesCallers: true })
  bothWays('with failover: "whenDown"', "refused", "getOrElse", { failover: "whenDown" })
  bothWays("behind a wrapper written from scratch", "refused", "getOrElse", { wrap: anotherProcess })

  test("behind a wrapper that renames keys", function* ({ db, load, start, watch }) {
    const [healthy, cutOff] = [yield* start({ wrap: tenant }), yield* start({ wrap: tenant })]
    const ids = Array.from({ length: 12 }, (_, id) => `${id}`)
    const oldest = Effect.forEach(ids, (id) => prices.getOrElse(id, load), { concurrency: "unbounded" }).pipe(
      Effect.map((rows) => Math.min(...rows)),
      cutOff.run
    )
    cutOff.cuts.set("a", "refused")
    yield* watch(oldest, 1000)
    db.row++
    yield* healthy.run(prices.deleteMany(ids))
    expect(yield* watch(oldest, 2500)).toBeLessThan(bound)
  })

  test("but plain JSON stays that was put over a loaded value", function* ({ load, start, watch }) {
    const [healthy, cutOff, other] = [yield* start(), yield* start(), yield* start()]
    for (const { cuts } of [cutOff, other]) cuts.set("a", "refused")
    yield* cutOff.run(plain.getOrElse(key, load))
    yield* other.run(plain.put(key, 7))
    yield* watch(healthy.read, 2000)
    expect(yield* cutOff.run(plain.getOrElse(key, load))).toBe(7)
  })

  test("if the cut-off writer uses only plain commands", function* ({ db, start, watch }) {
    const [healthy, cutOff] = [yield* start(), yield* start()]
    yield* healthy.read
    cutOff.cuts.set("a", "refused")
    db.row++
    yield* cutOff.run(GhostDB.delete(`p:${key}`))
    expect(yield* watch(healthy.read)).toBeLessThan(bound)
    expect(cutOff.sent).toEqual([])
  })

  test("if the reader does not reach the fallback node", function* ({ start, watch }) {
    const [healthy, cutOff] = [yield* start(), yield* start()]
    yield* healthy.read
    cutOff.cuts.set("a", "refused")
    yield* cutOff.read
    healthy.cuts.set("b", "refused")
    yield* cutOff.write
    expect(yield* watch(healthy.read)).toBeLessThan(bound)
  })

  test("for a new reader whose other nodes are far away", function* ({ db, start }) {
    const [healthy, cutOff, far] = [yield* start(), yield* start(), yield* start()]
    yield* Effect.andThen(healthy.read, healthy.exit)
    cutOff.cuts.set("a", "refused")
    yield* Effect.andThen(cutOff.write, cutOff.exit)
    for (const name of ["b", "c"]) far.lags.set(name, 150)
    expect(yield* far.read).toBe(db.row)
  })

  test("after a flush has removed the notes", function* ({ start, watch }) {
    const [healthy, cutOff] = [yield* start(), yield* start()]
    cutOff.cuts.set("a", "refused")
    yield* cutOff.read
    yield* healthy.run(GhostDB.flush)
    yield* cutOff.read
    yield* healthy.write
    expect(yield* watch(cutOff.read)).toBeLessThan(bound)
  })

  for (const skew of [-3_600_000, 3_600_000]) {
    test(`if the cut-off reader's clock is off by ${skew} ms`, function* ({ start, watch }) {
      const [healthy, cutOff] = [yield* start(), yield* start({ skew })]
      cutOff.cuts.set("a", "refused")
      yield* watch(cutOff.read, 1000)
      yield* healthy.write
      expect(yield* watch(cutOff.read)).toBeLessThan(bound)
    })
  }

  test("for callers who join a long load", function* ({ db, load, start }) {
    const [healthy, cutOff] = [yield* start(), yield* start()]
    cutOff.cuts.set("a", "refused")
    const slowRead = cutOff.run(
      prices.getOrElse(
        key,
        Effect.tap(load, () => Effect.sleep(5000))
      )
    )
    yield* Effect.forkScoped(slowRead)
    yield* Effect.sleep(2000)
    yield* healthy.write
    yield* Effect.sleep(bound)
    expect(yield* slowRead).toBe(db.row)
  })
})

for (const servers of ["nodes", "Go servers"] as const) {
  describe(`on ${servers}, a write is not lost on a reader`, () => {
    test(
      "that starts after a cut-off writer has exited",
      function* ({ db, start }) {
        const [healthy, cutOff] = [yield* start(), yield* start()]
        yield* Effect.andThen(healthy.read, healthy.exit)
        cutOff.cuts.set("a", "silent")
        yield* Effect.andThen(cutOff.write, cutOff.exit)
        expect(yield* (yield* start()).read).toBe(db.row)
      },
      servers
    )

    for (const end of ["exit", "kill"] as const) {
      test(
        `that is cut off, if a script writes once before its ${end}`,
        function* ({ start, watch }) {
          const [script, cutOff] = [yield* start(), yield* start()]
          cutOff.cuts.set("a", "refused")
          yield* watch(cutOff.read, 1000)
          yield* Effect.andThen(script.write, script[end])
          expect(yield* watch(cutOff.read)).toBeLessThan(bound)
        },
        servers
      )
    }

    for (const end of ["exits", "idles"] as const) {
      test(
        `that is cut off just after the writer's last call, if the writer then ${end}`,
        function* ({ start, watch }) {
          const [healthy, cutOff] = [yield* start(), yield* start()]
          cutOff.cuts.set("a", "refused")
          yield* cutOff.run(GhostDB.get(`p:${key}`))
          yield* healthy.read
          yield* cutOff.read
          yield* healthy.write
          if (end === "exits") yield* healthy.exit
          expect(yield* watch(cutOff.read)).toBeLessThan(bound)
        },
        servers
      )
    }

    test(
      "that finds the copies of an exited process when the node fails (V19)",
      function* ({ db, start, stop, watch }) {
        const [healthy, cutOff] = [yield* start(), yield* start()]
        cutOff.cuts.set("a", "refused")
        yield* Effect.andThen(watch(cutOff.read, 1000), cutOff.exit)
        yield* Effect.andThen(healthy.write, healthy.exit)
        yield* stop("a")
        expect(yield* (yield* start()).read).toBe(db.row)
      },
      servers
    )

    test(
      "after the partition has healed",
      function* ({ start, watch }) {
        const [healthy, cutOff] = [yield* start(), yield* start()]
        yield* healthy.read
        cutOff.cuts.set("a", "refused")
        yield* cutOff.write
        cutOff.cuts.clear()
        yield* Effect.sleep(3000)
        expect(yield* watch(healthy.read, 500)).toBe(-1)
      },
      servers
    )

    test(
      "and values that live only in the cache stay",
      function* ({ start, watch }) {
        const [healthy, cutOff] = [yield* start(), yield* start()]
        const [carts, tokens] = [store("c"), store("k", { transactional: false })]
        const own = (nth: number) => ({ cart: textOn("abc", "c:", nth), token: textOn("abc", "k:", nth) })
        const seen = new Set<number>()
        const look = (nth: number) =>
          Effect.forEach(
            [carts.getOrElse(own(nth).cart, Effect.succeed(0)), tokens.getOrElse(own(nth).token, Effect.succeed(0))],
            (read) => Effect.map(read, (value) => seen.add(value))
          )
        cutOff.cuts.set("a", "refused")
        for (const [nth, { run }] of [healthy, cutOff].entries())
          yield* run(Effect.andThen(carts.put(own(nth).cart, 7), tokens.getOrElse(own(nth).token, Effect.succeed(7))))
        yield* watch(Effect.all([cutOff.write, healthy.run(look(0)), cutOff.run(look(1))]).pipe(Effect.as(0)), 3000)
        expect([...seen]).toEqual([7])
      },
      servers
    )
  })
}

test("an owner's entries end if its fallback node leaves the list with the hints (V21)", function* (world) {
  const { db, loadsIn, restart, start, stop } = world
  const before = yield* start()
  yield* Effect.all([before.read, stop("a"), before.write, before.exit, stop("b"), restart("a")])
  const { read } = yield* start({ nodes: ["a", "c"] })
  expect([yield* read, yield* loadsIn(read)]).toEqual([db.row, 0])
})

describe("the price of gossip", () => {
  const onA = Array.from({ length: 4 }, (_, nth) => textOn("abc", "p:", nth))
  const all = [...onA, textOn("bac", "p:"), textOn("cab", "p:")]
  const readAll = (load: World["load"]) =>
    Effect.as(
      Effect.forEach(all, (id) => prices.getOrElse(id, load), { concurrency: "unbounded" }),
      0
    )

  test("is nothing for plain commands, also in an outage", function* ({ start, stop }) {
    const { exit, run, sent } = yield* start()
    yield* stop("a")
    yield* run(Effect.andThen(GhostDB.put(`p:${key}`, 1), GhostDB.get(`p:${key}`)))
    yield* Effect.andThen(Effect.sleep(2000), exit)
    expect(sent).toEqual([])
  })

  test('is nothing with failover: "none"', function* ({ start }) {
    const { read, sent, write } = yield* start({ failover: "none" })
    yield* Effect.andThen(read, write)
    expect(sent).toEqual([])
  })

  test("is a few reads while all is well, and none while a client idles", function* ({ db, nodes, start, watch }) {
    const { read, sent, write } = yield* start()
    yield* write
    yield* watch(read, 3000)
    yield* Effect.sleep(1000)
    expect(new Set(sent.splice(0))).toEqual(new Set(["get"]))
    yield* Effect.sleep(60_000)
    expect(sent).toEqual([])
    yield* watch(read, 3000)
    expect(sent).toHaveLength(3 * 4)
    yield* (yield* start()).read
    expect(db.loads).toBe(1)
    expect((yield* nodes.c.commandCounts).get).toBe(0)
    // The one entry is the ledger, which the write has left.
    expect(yield* nodes.c.size).toBe(1)
  })

  for (const how of ["refused", "silent"] as const) {
    test(`is no load in a restart of a node that is ${how}`, function* (world) {
      const { load, loadsIn, logs, restart, start, stop, watch } = world
      const [one, other] = [yield* start(), yield* start()]
      const readBoth = Effect.andThen(one.run(readAll(load)), other.run(readAll(load)))
      yield* readBoth
      yield* stop("a", how)
      if (how === "silent") yield* watch(readBoth, 4000)
      expect(yield* loadsIn(watch(readBoth))).toBe(how === "silent" ? 0 : onA.length)
      if (how === "refused") expect(yield* loadsIn((yield* start()).run(readAll(load)))).toBe(0)
      yield* restart("a")
      expect(yield* loadsIn(watch(readBoth))).toBe(0)
      expect(logs.filter((line) => line.includes("other processes reach"))).toEqual([])
    })
  }

  test("is paid in a partition by the cut-off process, which warns", function* ({ load, loadsIn, logs, start, watch }) {
    const [healthy, cutOff] = [yield* start(), yield* start()]
    yield* healthy.run(readAll(load))
    cutOff.cuts.set("a", "refused")
    const noLoad = Effect.die("the healthy process loads")
    const both = Effect.andThen(cutOff.run(readAll(load)), healthy.run(readAll(noLoad)))
    expect(yield* loadsIn(watch(both, 6000))).toBeLessThanOrEqual(onA.length * (1 + 6000 / 750))
    expect(logs.filter((line) => line.includes("other processes reach"))).toHaveLength(1)
    cutOff.cuts.clear()
    yield* watch(both, 2000)
    expect(yield* loadsIn(watch(both, 2000))).toBe(0)
  })

  test("is a short wait, and no miss, if another node is silent", function* ({ loadsIn, start }) {
    yield* (yield* start()).read
    const late = yield* start()
    late.cuts.set("c", "silent")
    expect(yield* loadsIn(Effect.timeout(late.read, 120))).toBe(0)
    yield* Effect.timeout(late.write, 20)
  })

  test("is one load of a key if a note is garbage, or from the future", function* ({
    load,
    loadsIn,
    nodes,
    start,
    watch
  }) {
    const { run } = yield* start()
    yield* run(readAll(load))
    const future = 9e12
    const notes = {
      a: "text",
      b: { absences: [{ node: "a", round: 1e300, since: 0 }], spans: [] },
      c: {
        absences: ["a", "z"].map((node) => ({ node, round: 2, since: future, distrusted: future })),
        spans: [[0, future]]
      }
    }
    for (const name of ["a", "b", "c"] as const)
      yield* nodes[name].handle("put", JSON.stringify({ Gobj: { Key: gossipKey, Value: notes[name], TTL: -1 } }))
    expect(yield* loadsIn(watch(run(readAll(load))))).toBe(onA.length)
  })

  it.effect("is no miss on a clock that stands still", () =>
    Effect.gen(function* () {
      const { db, load, start } = yield* makeWorld(false, 0)
      const { run } = yield* start()
      const read = run(pages.getOrElse(page, prices.getOrElse(key, load)))
      yield* Effect.all([read, read, run(pages.delete(page)), read])
      expect(db.loads).toBe(1)
    })
  )
})
