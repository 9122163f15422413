/** What a full node for production keeps. The requests are those that clients send. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Layer, Option, Queue, Schema } from "effect"
import { Client, GhostDB, SocketTransport } from "effect-ghostdb"
import * as CacheNode from "../../../src/server/CacheNode.ts"
import { OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import { inEntries, inMemory } from "../../support/misses.ts"
import { standalone } from "../../support/standalone.ts"
import * as TestClock from "../../support/TestClock.ts"
import { type Read, workloads } from "../../support/workloads.ts"

const keys = (prefix: string, count: number) => Array.from({ length: count }, (_, i) => `${prefix}:${i}`)

const value = "v".repeat(200)

const counts = (prefix: string, count: number) =>
  keys(`\u0001RateLimiter::window:${prefix}`, count).map((key) => `${key}:head1`)

/** Each has room for 500 of the entries below. */
const limits = {
  entries: { keyspaceSize: 500, maxMemory: 2 ** 20 },
  memory: { keyspaceSize: Infinity, maxMemory: 135_000 }
}

for (const [limit, options] of Object.entries(limits)) {
  const makeNode = () => {
    const entries = new OffHeapKeyspace(options)
    const node = Effect.runSync(CacheNode.make({ makeEntries: () => entries }))
    const clock = { now: 0 }
    let serial = 0
    const send = (command: string, Gobj: object, Fence = "") =>
      JSON.parse(node.unsafeHandle(command, JSON.stringify({ Gobj, Fence }), clock.now).body)
    return {
      clock,
      entries,
      send,
      put: (keys: ReadonlyArray<string>, TTL = -1) => {
        for (const Key of keys) send("put", { Key, Value: value, TTL })
      },
      /** Reads each key, and stores it with the fence of its miss. */
      load: (keys: ReadonlyArray<string>, TTL = -1) => {
        for (const Key of keys) {
          const { Fence } = send("get", { Key })
          if (Fence !== undefined) expect(send("put", { Key, Value: value, TTL }, Fence).Message).toBe("STORED")
        }
      },
      /** Takes a token from each of these rate limits, which give one in that many milliseconds. */
      count: (keys: ReadonlyArray<string>, interval: number) =>
        keys.filter((Key) => {
          const takes = [{ algorithm: "window", tokens: 1, interval, limit: 1, allowOverflow: false }]
          const Value = { sender: "a", serial: ++serial, retriedFor: 5000, takes }
          return send("count", { Key, Value, TTL: -1 }).Gobj.Value.count === undefined
        }).length,
      kept: (keys: ReadonlyArray<string>) => {
        const all = new Set(entries.list(clock.now).map(([key]) => key))
        return keys.filter((key) => all.has(key)).length
      }
    }
  }

  describe(`a node at its limit of ${limit}`, () => {
    it("keeps what was read or put, tag versions and counts through a scan of twice its size", () => {
      const { kept, load, put } = makeNode()
      const [hot, sessions] = [keys("hot", 250), keys("session", 100)]
      const state = ["\u0001tag:a", "\u0001prefix:a", "\u0001RateLimiter:a:1", "\u0001Persistence-generation:a"]
      load([...state, "\u0001tag:a"])
      put(sessions)
      load([...hot, ...hot])
      load(keys("scan", 1000))
      expect([kept(hot), kept(sessions), kept(state)]).toEqual([250, 100, 4])
    })

    it("loses only about a tenth of its hot values to a scan of twice its size", () => {
      const { kept, load } = makeNode()
      const hot = keys("hot", 500)
      load([...hot, ...hot])
      load(keys("scan", 1000))
      // About one key in 65,536 meets the ghost of another and skips probation.
      expect(kept(hot)).toBeGreaterThanOrEqual(445)
    })

    it("keeps unread loaded values in a fifth of its space, and more of them once they are loaded again", () => {
      const { kept, load, put } = makeNode()
      const popular = keys("popular", 400)
      put(keys("old", 500))
      load(popular)
      expect(kept(popular)).toBeGreaterThanOrEqual(100)
      load(popular)
      expect(kept(popular)).toBeGreaterThan(250)
    })

    it("does not put a value on probation again after its key was deleted or has expired", () => {
      const { clock, kept, load, send } = makeNode()
      load(keys("other", 400))
      load(["deleted", "deleted"])
      send("delete", { Key: "deleted" })
      load(["deleted"])
      load(["expired", "expired"], 1)
      clock.now = 1000
      load(["expired"])
      load(keys("scan", 1000))
      expect(kept(["deleted", "expired"])).toBe(2)
    })

    it("keeps tag versions with a TTL while they are read, and evicts the others", () => {
      const { kept, load, put, send } = makeNode()
      put(["\u0001tag:read", "\u0001tag:idle"], 3600)
      load(["\u0001tag:read", "\u0001tag:idle"])
      for (let round = 0; round < 10; round++) {
        put(keys(`new${round}`, 150))
        load(keys(`scan${round}`, 500))
        send("get", { Key: "\u0001tag:read" })
      }
      expect([kept(["\u0001tag:read"]), kept(["\u0001tag:idle"])]).toEqual([1, 0])
    })

    it("keeps the unread version of a value that was put, and the epoch of a tag whose unread version it evicts", () => {
      const { kept, load, send } = makeNode()
      const add = (Key: string, more: object) => {
        const { Fence } = send("get", { Key })
        send("add", { Key, Value: { at: -1, id: "?epoch", token: "a", ...more }, TTL: 3600 }, Fence)
        return Fence
      }
      const [given, loaded] = ["\u0001tag:given", "\u0001tag:loaded"]
      add(given, { put: true })
      const fence = add(loaded, {})
      load(keys("scan", 1000))
      expect([kept([given]), kept([loaded])]).toEqual([1, 0])
      expect(send("get", { Key: loaded }).Fence).toBe(fence)
    })

    it("resists a scan again after a time in which probation needed most of the node", () => {
      const { kept, load } = makeNode()
      for (let round = 0; round < 10; round++) load([...keys(`batch${round}`, 400), ...keys(`batch${round}`, 400)])
      const hot = keys("hot", 300)
      for (let round = 0; round < 40; round++) load(hot)
      load(keys("scan", 1000))
      expect(kept(hot)).toBe(300)
    })

    /** The keys are read three times in each round, and then more than the node holds of others are read twice. */
    const keptOverRounds = (popular: ReadonlyArray<string>, store: "load" | "put") => {
      const node = makeNode()
      for (let round = 0; round < 4; round++) {
        node[store](popular.filter((Key) => node.send("get", { Key }).Message === "CACHE_MISS"))
        node.load([...popular, ...popular])
        node.load(keys(`twice${round}`, 600).flatMap((key) => [key, key]))
      }
      return node.kept(popular)
    }

    it("gives a second chance to loaded values and tag versions that were read often, but not to what was put", () => {
      expect(keptOverRounds(keys("popular", 80), "load")).toBe(80)
      expect(keptOverRounds(keys("\u0001tag", 80), "put")).toBe(80)
      expect(keptOverRounds(keys("session", 80), "put")).toBe(0)
    })

    it("drops spent counts before hot values and a day's limit, and keeps them while there is room", () => {
      const { clock, count, entries, kept, load } = makeNode()
      const [hot, day] = [keys("hot", 250), counts("day", 1)]
      load([...hot, ...hot])
      expect(count(day, 86_400_000)).toBe(1)
      count(counts("first", 50), 300)
      clock.now = 59_000
      entries.sweep(clock.now, Infinity)
      expect(kept(counts("first", 50))).toBe(50)
      for (let round = 0; round < 15; round++) {
        clock.now += 300
        count(counts(`short${round}`, 100), 300)
      }
      expect([kept(hot), count(day, 86_400_000), entries.evictions]).toEqual([250, 0, 0])
    })

    it("drops the spent counts of clients that count by themselves first", () => {
      const { clock, kept, put } = makeNode()
      put(keys("live", 200))
      for (let round = 0; round < 10; round++) {
        put(counts(`short${round}`, 100), 61)
        clock.now += 1000
      }
      expect(kept(keys("live", 200))).toBe(200)
    })

    it("does not keep room for unread values that are older than all others", () => {
      const { clock, kept, load, put } = makeNode()
      load(keys("unread", 40))
      clock.now = 1000
      put(keys("new", 500))
      expect(kept(keys("new", 500))).toBe(500)
    })

    it("drops all that has expired before it evicts a live entry", () => {
      const { clock, entries, kept, put } = makeNode()
      put(keys("live", 200))
      put(keys("short", 300), 1)
      clock.now = 1000
      put(keys("new", 300))
      expect([kept(keys("live", 200)), kept(keys("new", 300)), entries.evictions]).toEqual([200, 300, 0])
    })
  })
}

describe("beside LRU", () => {
  const traces = workloads(940, 20_000)
  for (const [name, trace] of Object.entries(traces)) {
    it(`a node is at most three points behind on "${name}"`, () => {
      // A clock that stands still tells the node nothing of the entries' ages.
      for (const { lru, node } of [inMemory(trace, 2 ** 20, 10), inEntries(trace, 940, 0)]) {
        expect((node - lru) / trace.length).toBeLessThan(/scans|wonders/.test(name) ? -0.015 : 0.03)
      }
    })
  }

  it("third visits hit even if they need 97 % of the node", () => {
    const trace = traces["third visits"] ?? []
    const { lru, node } = inEntries(trace, 872)
    expect((node - lru) / trace.length).toBeLessThan(0.03)
  })

  it.each([
    { pageBytes: 20_000, hotBytes: 1, hotKeys: 150 },
    { pageBytes: 200, hotBytes: 60_000, hotKeys: 1 }
  ])("second visits to $pageBytes bytes hit beside hot values of $hotBytes", ({ hotBytes, hotKeys, pageBytes }) => {
    const capacity = Math.round(2 ** 20 / (pageBytes + 64))
    const hot = keys("hot", hotKeys).map((key): Read => [key, hotBytes])
    const page = (at: number): Read => [`page:${at}`, pageBytes]
    const rounds = Array.from({ length: 8 * capacity }, (_, at) => [
      page(at),
      page(at - Math.round(0.3 * capacity)),
      ...hot
    ])
    const { lru, node } = inMemory(rounds.flat(), 2 ** 20, 0)
    expect((node - lru) / rounds.length).toBeLessThan(0.1)
  })
})

it.live("a store's scan leaves what the store has read or put", () =>
  Effect.gen(function* () {
    const { address } = yield* standalone({ entries: 100 })
    const store = GhostDB.forSchema(Schema.String, { prefix: "", expiry: "exact", ttl: "1 hour" })
    const load = (keys: ReadonlyArray<string>) =>
      Effect.forEach(keys, (key) => store.getOrElse(key, Effect.succeed(key)))
    const [hot, sessions] = [keys("hot", 50), keys("session", 20)]
    const found = yield* Effect.gen(function* () {
      yield* Effect.forEach(sessions, (key) => store.put(key, key))
      yield* load([...hot, ...hot, ...keys("scan", 200)])
      yield* store.getOrElseMany(keys("batch", 200), { rows: Effect.succeed, key: (row: string) => row })
      return yield* store.getSomes([...hot, ...sessions])
    }).pipe(
      Effect.provide(Layer.provide(Client.layer({ nodes: [address], deadline: "1 minute" }), SocketTransport.layer))
    )
    expect(found.size).toBe(70)
  })
)

describe("a job with tags", () => {
  const options = { prefix: "", expiry: "exact", ttl: "1 hour" } as const
  const tags = (_: string, key: string) => [key]
  const tagged = GhostDB.forSchema(Schema.String, { ...options, tags })
  /** Its loads learn their tags only at their end, and rely on what the node knows of the versions that it has lost. */
  const byValue = GhostDB.forSchema(Schema.String, { ...options, tags: (value) => [value] })
  const plain = GhostDB.forSchema(Schema.String, options)
  const lasting = GhostDB.forSchema(Schema.String, { ...options, tags, ttl: () => "30 days" })
  const rows = keys("row", 400)
  const each = <A, E>(run: (key: string) => Effect.Effect<A, E, GhostDB>) =>
    Effect.forEach(rows, (key) => Effect.andThen(run(key), GhostDB.awaitIdle))
  const jobs: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
    "loads each row": each((key) => tagged.getOrElse(key, Effect.succeed(key))),
    "lists the tag of each row": each((key) => plain.getOrElse(key, Effect.succeed(key), { tags: [key] })),
    "loads in a batch": tagged.getOrElseMany(rows, { rows: Effect.succeed, key: (row: string) => row }),
    "declares ten tags for each page": Effect.forEach(keys("page", 40), (page) =>
      plain.getOrElse(page, Effect.as(GhostDB.dependsOn(keys(page, 10)), page))
    ),
    "renews each version": each((key) => lasting.getOrElse(key, Effect.succeed(key), { tags: [key] })),
    "expires each row's tag": each((key) => GhostDB.expireTags([key])),
    "expires each row's tag, and keeps stale values": each((key) => GhostDB.expireTags([key], { keepStale: true })),
    "loads each row, and expires its tag twice": each((key) =>
      Effect.all([tagged.getOrElse(key, Effect.succeed(key)), GhostDB.expireTags([key]), GhostDB.expireTags([key])])
    )
  }
  const small = { keyspaceSize: 200, maxMemory: 2 ** 20 }
  const onNode = Effect.flatMap(CacheNode.make({ makeEntries: () => new OffHeapKeyspace(small) }), (node) =>
    Client.make({ nodes: ["a"], deadline: "1 minute" }).pipe(
      Effect.provide(FakeTransport.layer((_, command, body) => node.handle(command, body)))
    )
  )
  const withNode = <A, E>(test: Effect.Effect<A, E, GhostDB>) =>
    Effect.flatMap(onNode, (db) => Effect.provideService(test, GhostDB, db))

  for (const [name, job] of Object.entries(jobs)) {
    it.effect(`leaves the values that were read once, with their versions, if it ${name}`, () =>
      withNode(
        Effect.gen(function* () {
          const hot = keys("hot", 50)
          const read = Effect.forEach(hot, (key) => tagged.getOrElse(key, Effect.succeed(key)))
          yield* Effect.all([read, GhostDB.expireTags(hot.slice(0, 10)), read, tagged.getSomes(hot.slice(0, 10)), job])
          expect((yield* tagged.getSomes(hot)).size).toBe(50)
        })
      )
    )

    it.effect(`leaves a first load of another tag valid, if it ${name} meanwhile`, () =>
      withNode(
        Effect.gen(function* () {
          const loads = keys("slow", 20)
          const finish = yield* Latch.make(false)
          const began = yield* Queue.unbounded<void>()
          const slow = (key: string) => Effect.as(Effect.andThen(Queue.offer(began, undefined), finish.await), key)
          const fiber = yield* Effect.forkChild(
            Effect.forEach(loads, (key) => byValue.getOrElse(key, slow(key)), { concurrency: "unbounded" })
          )
          yield* Effect.forEach(loads, () => Queue.take(began))
          yield* Effect.all([TestClock.adjust("1 second"), job, finish.open, Fiber.join(fiber)])
          // A tag shares its group with one in 65,536 of those whose expiries were evicted.
          expect((yield* byValue.getSomes(loads)).size).toBeGreaterThan(15)
        })
      )
    )
  }

  const scans: Record<string, (ids: Array<string>) => Effect.Effect<unknown, unknown, GhostDB>> = {
    "row by row": (ids) => Effect.forEach(ids, (id) => tagged.getOrElse(id, Effect.succeed(id))),
    "in a batch": (ids) => tagged.getOrElseMany(ids, { rows: Effect.succeed, key: (id: string) => id })
  }
  for (const [how, scan] of Object.entries(scans)) {
    for (const [kind, call] of Object.entries({ "made of its key": { tags }, listed: { tags: ["slow"] } })) {
      it.effect(`leaves the second load valid whose tag is ${kind}, if it scans ${how} during each load`, () =>
        withNode(
          Effect.gen(function* () {
            for (const round of ["first", "second"]) {
              // The scan runs in a fiber of the test, so that it is no part of the load.
              const began = yield* Latch.make(false)
              const job = yield* Effect.forkChild(Effect.andThen(began.await, scan(keys(round, 400))))
              yield* plain.getOrElse("slow", Effect.as(Effect.andThen(began.open, Fiber.join(job)), "slow"), call)
              yield* Effect.andThen(began.open, Fiber.join(job))
            }
            expect(yield* plain.get("slow")).toEqual(Option.some("slow"))
          })
        )
      )
    }
  }

  it.effect("leaves what was put or refreshed and is still unread, with its versions", () =>
    withNode(
      Effect.gen(function* () {
        yield* tagged.put("put", "value")
        yield* tagged.refresh("refreshed", Effect.succeed("value"))
        yield* each((key) => tagged.getOrElse(key, Effect.succeed(key)))
        expect((yield* tagged.getSomes(["put", "refreshed"])).size).toBe(2)
      })
    )
  )

  it.effect("does not hide an expiry from a first load of that tag by evicting it", () =>
    withNode(
      Effect.gen(function* () {
        for (const [key, store] of Object.entries({ tagged, byValue })) {
          const expiries = Effect.andThen(GhostDB.expireTags([key]), GhostDB.expireTags(rows))
          yield* store.getOrElse(key, Effect.as(Effect.andThen(TestClock.adjust("1 second"), expiries), key))
          expect(yield* store.get(key)).toEqual(Option.none())
        }
      })
    )
  )
})
