/** Nodes under ordinary trouble serve no replaced value, and lose nothing that nobody has replaced. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Option, Queue, References, Schedule, Schema, type Scope, Stream } from "effect"
import { CacheNode, Client, GhostDB, type GhostDBService, Ring } from "effect-ghostdb"
import * as FakeTransport from "../../support/FakeTransport.ts"
import { overflow } from "../../support/overflow.ts"
import * as TestClock from "../../support/TestClock.ts"

const names = ["a", "b", "c"] as const
type Name = (typeof names)[number]

const replicas = 10
const ring = Ring.make(names, { replicas })
const keys = Array.from({ length: 60 }, (_, i) => `key:${i}`)

/** A key whose owner is the first of these nodes, and whose fallback node is the second. */
const keyOf = (owners: ReadonlyArray<Name>, start = "key:") =>
  Array.from({ length: 1000 }, (_, i) => start + i).find((key) =>
    owners.every((owner, at) => Ring.owners(ring, key)[at] === owner)
  )!

/** What a request meets on its way: nothing, a fault, silence, or a proxy that answers with a status. */
type Obstacle = undefined | "Refused" | "Unreachable" | "silence" | number
type Way = (node: Name, command: string, body: string) => Obstacle

type Options = Partial<Client.ClientOptions>

const world = Effect.gen(function* () {
  const drops: Array<string> = []
  const onDrop = (reason: string, entries: number) => void (entries > 0 && drops.push(reason))
  const make = CacheNode.make({ onDrop })
  const nodes = yield* Effect.all({ a: make, b: make, c: make })
  const down = new Set<Name>()
  const client = (way: Way = () => undefined, options: Options = {}) =>
    Effect.provide(
      Client.make({
        nodes: names,
        replicas,
        retry: Schedule.recurs(0),
        revive: Schedule.recurs(0),
        metrics: false,
        ...options
      }),
      FakeTransport.layer((node, command, body) => {
        const name = node as Name
        const obstacle = down.has(name) ? "Refused" : way(name, command, body)
        if (obstacle === undefined) return nodes[name].handle(command, body)
        if (typeof obstacle === "number") return Effect.succeed({ status: obstacle, body: "from a proxy" })
        if (obstacle !== "silence") return Effect.fail({ reason: obstacle, detail: obstacle })
        return Effect.delay(Effect.fail({ reason: "AttemptTimeout", detail: "silence" } as const), "1 second")
      })
    )
  const stop = (name: Name) =>
    passing(
      Effect.andThen(
        Effect.sync(() => down.add(name)),
        nodes[name].stop
      )
    )
  const start = (name: Name, keep = true) =>
    passing(
      Effect.andThen(
        Effect.sync(() => down.delete(name)),
        nodes[name].start({ keep })
      )
    )
  /** Replaces a node by one that knows only what a snapshot holds. */
  const restart = (name: Name) =>
    Effect.gen(function* () {
      const before = nodes[name]
      nodes[name] = yield* CacheNode.make({ onDrop, past: before.unsafePast(yield* Clock.currentTimeMillis) })
      for (const { key, value } of yield* before.entries) {
        yield* nodes[name].handle("put", JSON.stringify({ Gobj: { Key: key, Value: JSON.parse(value), TTL: -1 } }))
      }
    })
  /** A process that ends after its work. */
  const job = <A, E>(work: (db: GhostDBService) => Effect.Effect<A, E>, way?: Way, options?: Options) =>
    passing(Effect.scoped(Effect.flatMap(client(way, options), work)))
  return { client, drops, job, nodes, restart, start, stop }
})

/** Lets the test's time pass until the effect has ended, and a little beyond. */
const passing = <A, E, R>(self: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const fiber = yield* Effect.forkChild(self)
    yield* Effect.repeat(
      Effect.andThen(
        TestClock.adjust(250),
        Effect.sync(() => Option.fromNullishOr(fiber.pollUnsafe()))
      ),
      { until: Option.isSome }
    )
    return yield* Fiber.join(fiber)
  })

const test = (name: string, body: (of: Effect.Success<typeof world>) => Effect.Effect<void, unknown, Scope.Scope>) =>
  it.effect(name, () => Effect.provideService(Effect.flatMap(world, body), References.MinimumLogLevel, "None"))

const get = (key: string) => (db: GhostDBService) => Effect.map(db.get(key), Option.getOrNull)
const put = (key: string, value: string) => (db: GhostDBService) => db.put(key, value)
const putAll = (db: GhostDBService) => Effect.forEach(keys, (key) => db.put(key, "old"))
const getAll = (db: GhostDBService) => Effect.forEach(keys, (key) => get(key)(db))
const allOld = keys.map(() => "old")

const strings = GhostDB.forSchema(Schema.String, { prefix: "", ttl: 3600 })
const load = (key: string, value: string) => (db: GhostDBService) =>
  Effect.provideService(strings.getOrElse(key, Effect.succeed(value)), GhostDB, db)

const without =
  (name: Name, obstacle: Obstacle = "Unreachable"): Way =>
  (node) =>
    node === name ? obstacle : undefined

describe("a client that loses its network empties no node", () => {
  for (const obstacle of ["silence", "Unreachable"] as const) {
    for (const order of [names, [...names].reverse()]) {
      test(`${obstacle}, and the nodes come back in the order ${order}`, ({ client, drops, job }) =>
        Effect.gen(function* () {
          const cut = new Set<Name>()
          const revive = Schedule.spaced("1 second")
          const shaky = yield* client((node) => (cut.has(node) ? obstacle : undefined), { revive })
          yield* putAll(shaky)
          for (const name of names) cut.add(name)
          for (const name of names) yield* passing(Effect.ignore(shaky.get(keyOf([name]))))
          for (const name of order) {
            cut.delete(name)
            yield* TestClock.adjust("4 seconds")
            expect(yield* job(getAll)).toEqual(allOld)
          }
          expect([yield* getAll(shaky), drops]).toEqual([allOld, []])
        }))
    }
  }
})

describe("nodes that are stopped together and started in turn", () => {
  test("keep every entry that was not written meanwhile, though short jobs use the first ones", ({
    job,
    start,
    stop
  }) =>
    Effect.gen(function* () {
      const [ofFirst, ofLast] = [keyOf(["a"]), keyOf(["c"])]
      yield* job(putAll)
      for (const name of names) yield* stop(name)
      yield* start("a")
      expect(new Set(yield* job(getAll))).toEqual(new Set([null]))
      yield* job(put(ofFirst, "new"))
      yield* job(put(ofLast, "new"))
      expect(yield* job(get(ofFirst))).toBe("new")
      yield* start("b")
      yield* job(getAll)
      yield* start("c")
      yield* job(get(ofLast))
      expect(yield* job(getAll)).toEqual(keys.map((key) => (key === ofFirst ? "new" : key === ofLast ? null : "old")))
    }))

  test("never serve what a node that is still down has replaced", ({ job, start, stop }) =>
    Effect.gen(function* () {
      const [deleted, kept, added] = [keyOf(["a", "b"]), keyOf(["a", "c"]), keyOf(["a"], "added:")]
      yield* job(putAll)
      yield* job(put(added, "old"))
      yield* stop("a")
      yield* job((db) => db.delete(deleted))
      yield* stop("b")
      yield* start("a")
      expect(yield* job(get(deleted))).toBeNull()
      expect(yield* job((db) => db.add(added, "new"))).toBe("STORED")
      yield* start("b")
      yield* TestClock.adjust("1 second")
      expect(yield* job((db) => Effect.forEach([deleted, kept, added], (key) => get(key)(db)))).toEqual([
        null,
        "old",
        "new"
      ])
    }))

  test("go on waiting for a peer that only one client has long been unable to reach", ({ client, job, start, stop }) =>
    Effect.gen(function* () {
      const key = keyOf(["a", "b"])
      const cutOff = yield* client(without("b"))
      yield* job(putAll)
      yield* Effect.andThen(passing(cutOff.get(keyOf(["b"]))), TestClock.adjust("10 seconds"))
      yield* Effect.all([stop("a"), job(put(key, "new")), stop("b"), start("a"), job(get(key)), start("b")])
      const read = Effect.andThen(TestClock.adjust("2 seconds"), passing(get(key)(cutOff)))
      expect(yield* Effect.all([read, read])).toEqual([null, null])
    }))

  test("serve their entries again, also to other SDKs, as soon as the last one is in use", ({
    job,
    nodes,
    start,
    stop
  }) =>
    Effect.gen(function* () {
      const Key = keyOf(["a", "c"])
      const isServed = Effect.map(nodes.a.handle("get", JSON.stringify({ Gobj: { Key } })), ({ body }) =>
        body.includes("old")
      )
      yield* job(putAll)
      for (const name of ["a", "b"] as const) yield* stop(name)
      yield* Effect.andThen(start("a"), job(get(Key)))
      expect(yield* isServed).toBe(false)
      yield* Effect.andThen(start("b"), job(get(keyOf(["b"]))))
      expect(yield* isServed).toBe(true)
    }))

  test("drop the hidden entries, and only those, if the awaited node has lost its list", ({
    drops,
    job,
    start,
    stop
  }) =>
    Effect.gen(function* () {
      const [hidden, written] = [keyOf(["a", "b"]), keyOf(["a", "c"])]
      yield* job(putAll)
      for (const name of ["a", "b"] as const) yield* stop(name)
      yield* start("a")
      yield* job(put(written, "new"))
      yield* start("b", false)
      yield* job(get(keyOf(["b"])))
      expect([yield* job(get(hidden)), yield* job(get(written)), drops]).toEqual([null, "new", ["stand_in_lost"]])
    }))

  test("serve no entry whose tag was expired on a node that is still down", ({ job, start, stop }) =>
    Effect.gen(function* () {
      const store = GhostDB.forSchema(Schema.String, { prefix: "", ttl: 3600, expiry: "exact" })
      const tag = keyOf(["a", "b"], "\u0001tag:").slice("\u0001tag:".length)
      const read = (value: string) => (db: GhostDBService) =>
        Effect.provideService(store.getOrElse(keyOf(["c"]), Effect.succeed(value), { tags: [tag] }), GhostDB, db)
      yield* job(read("old"))
      yield* stop("a")
      yield* job((db) => Effect.provideService(GhostDB.expireTags([tag]), GhostDB, db))
      yield* stop("b")
      yield* start("a")
      expect([yield* job(read("new")), yield* job(read("loaded again"))]).toEqual(["new", "new"])
    }))

  test("refuse a value that began to load before its node was away", ({ job, nodes, start, stop }) =>
    Effect.gen(function* () {
      const Key = keyOf(["a", "b"])
      const { Fence } = JSON.parse((yield* nodes.a.handle("get", JSON.stringify({ Gobj: { Key }, Fence: "" }))).body)
      yield* stop("a")
      yield* job(put(Key, "new"))
      yield* stop("b")
      yield* start("a")
      yield* job(get(Key))
      yield* nodes.a.handle("put", JSON.stringify({ Gobj: { Key, Value: "old", TTL: -1 }, Fence }))
      expect(yield* job(get(Key))).toBeNull()
    }))
})

describe("a handoff whose client is cut off halfway loses no hint, and no other entry", () => {
  const key = keyOf(["a", "b"])

  // The messages are a Status, a Collect for each peer, an Invalidate, a Confirm and a Settle.
  for (const passed of [1, 2, 3, 4, 5]) {
    for (const cut of [names, ["a"], ["b"]] as ReadonlyArray<ReadonlyArray<Name>>) {
      test(`from ${cut}, after ${passed} messages`, ({ job, start, stop }) =>
        Effect.gen(function* () {
          yield* job(putAll)
          yield* stop("a")
          yield* job((db) => db.delete(key))
          yield* start("a")
          let sent = 0
          const way: Way = (node, command) => {
            if (command === "handover") sent++
            return sent > passed && cut.includes(node) ? "Unreachable" : undefined
          }
          expect(yield* job((db) => Effect.orElseSucceed(get(key)(db), () => null), way)).toBeNull()
          expect(sent).toBeGreaterThan(passed)
          expect(yield* job(get(key))).toBeNull()
          yield* TestClock.adjust("1 second")
          yield* job(get(key))
          expect(yield* job(getAll)).toEqual(keys.map((one) => (one === key ? null : "old")))
        }))
    }
  }
})

describe("a node that returns while a peer is dead", () => {
  const [own, ofPeer] = [keyOf(["a", "c"]), keyOf(["b", "c"])]

  for (const obstacle of ["Refused", "Unreachable", "silence"] as const) {
    test(`serves its entries without a wait if the peer died before it left: ${obstacle}`, ({ client, start, stop }) =>
      Effect.gen(function* () {
        let isDead = false
        const db = yield* client((node) => (isDead && node === "b" ? obstacle : undefined))
        yield* putAll(db)
        isDead = true
        yield* passing(db.get(ofPeer))
        yield* Effect.andThen(stop("a"), start("a"))
        const timed = Effect.all([Clock.currentTimeMillis, get(own)(db), Clock.currentTimeMillis])
        const [before, found, after] = yield* passing(timed)
        expect([found, after - before]).toEqual(["old", 0])
      }))
  }
})

describe("a node that is removed for good", () => {
  const remaining = ["a", "c"]
  const [deleted, written] = [keyOf(["a", "b"]), keyOf(["a", "c"])]

  test("ends the quarantine that waited for it, so that a restart brings no replaced value back", ({
    drops,
    job,
    restart,
    start,
    stop
  }) =>
    Effect.gen(function* () {
      yield* job(putAll)
      yield* stop("a")
      yield* job((db) => db.delete(deleted))
      yield* stop("b")
      yield* start("a")
      yield* job(put(written, "new"))
      expect(drops).toEqual([])
      yield* job(get(written), undefined, { nodes: remaining })
      yield* restart("a")
      const found = yield* job((db) => Effect.all([get(deleted)(db), get(written)(db)]), undefined, {
        nodes: remaining
      })
      expect([found, drops]).toEqual([[null, "new"], ["stand_in_lost"]])
    }))

  for (const hasStoodIn of [true, false]) {
    const outcome = hasStoodIn ? "empties that one if it has stood in for it" : "costs nothing if it was down before"
    test(`while another one is away ${outcome}`, ({ client, drops, start, stop }) =>
      Effect.gen(function* () {
        const lists = yield* Queue.unbounded<ReadonlyArray<string>>()
        const db = yield* client(undefined, { changes: Stream.fromQueue(lists), revive: Schedule.spaced("1 second") })
        yield* putAll(db)
        if (!hasStoodIn) yield* Effect.andThen(stop("b"), passing(db.get(keyOf(["b"]))))
        yield* stop("a")
        yield* passing(db.delete(deleted))
        yield* Queue.offer(lists, remaining)
        yield* TestClock.adjust("5 seconds")
        yield* start("a")
        yield* TestClock.adjust("2 seconds")
        expect(yield* passing(get(deleted)(db))).toBeNull()
        expect(yield* passing(get(written)(db))).toBe(hasStoodIn ? null : "old")
        expect(drops).toEqual([hasStoodIn ? "stand_in_lost" : "written_while_away"])
      }))
  }
})

describe("a node that was paused", () => {
  for (const millis of [700, 5000]) {
    test(`for ${millis} ms learns what a job wrote elsewhere, and keeps the rest`, ({ job, nodes }) =>
      Effect.gen(function* () {
        const key = keyOf(["a"])
        yield* job(putAll)
        yield* job((db) => db.delete(key), without("a"))
        const now = (yield* Clock.currentTimeMillis) + millis
        yield* TestClock.setTime(now)
        nodes.a.unsafePaused(now - millis, now)
        expect(yield* job(get(key))).toBeNull()
        expect(yield* job(getAll)).toEqual(keys.map((one) => (one === key ? null : "old")))
      }))
  }
})

describe("what a job has loaded into a fallback node while the owner ran", () => {
  const key = keyOf(["a", "b"])

  for (const obstacle of ["Refused", "Unreachable", "silence"] as const) {
    test(`is not served to a client that has used the owner since: ${obstacle}`, ({ client, job, stop }) =>
      Effect.gen(function* () {
        const service = yield* client()
        yield* job(load(key, "old"), without("a", obstacle))
        yield* service.put(key, "new")
        yield* stop("a")
        expect(yield* load(key, "new")(service)).toBe("new")
      }))
  }

  test("is not served to a new client when the owner has ended", ({ job, stop }) =>
    Effect.gen(function* () {
      yield* job(load(key, "old"), without("a"))
      yield* job(put(key, "new"))
      yield* stop("a")
      expect(yield* job(load(key, "new"))).toBe("new")
    }))

  for (const obstacle of ["Unreachable", "silence"] as const) {
    test(`is not served to a new client that loses the owner a moment later: ${obstacle}`, ({ job }) =>
      Effect.gen(function* () {
        yield* job(load(key, "old"), without("a"))
        yield* job(put(key, "new"))
        expect(yield* job(load(key, "new"), without("a", obstacle))).toBe("new")
      }))
  }

  test("is not served to a new client whose deadline is shorter than its attemptTimeout", ({ job }) =>
    Effect.gen(function* () {
      yield* job(load(key, "old"), without("a"))
      yield* job(put(key, "new"))
      const options = { attemptTimeout: "1 minute", deadline: "1500 millis" } as const
      const thrice = (db: GhostDBService) => Effect.replicateEffect(load(key, "new")(db), 3)
      expect(yield* job(thrice, without("a", "silence"), options)).toEqual(["new", "new", "new"])
    }))

  test("is not served when the owner falls silent, though the job took it for ended", ({ job }) =>
    Effect.gen(function* () {
      yield* job(load(key, "old"), without("a", "Refused"))
      yield* job(put(key, "new"))
      expect(yield* job(load(key, "new"), without("a", "silence"))).toBe("new")
    }))

  test("is not served if the job saw the owner end, and was cut off when it returned", ({ client, job, start, stop }) =>
    Effect.gen(function* () {
      let isCut = false
      yield* Effect.scoped(
        Effect.gen(function* () {
          const db = yield* client((node) => (isCut && node === "a" ? "Unreachable" : undefined))
          yield* Effect.andThen(stop("a"), passing(db.get(key)))
          isCut = true
          yield* Effect.andThen(start("a"), job(get(key)))
          yield* passing(load(key, "old")(db))
        })
      )
      yield* job(put(key, "new"))
      yield* stop("a")
      expect(yield* job(load(key, "new"))).toBe("new")
    }))

  test("but jobs share the entries of a service that has lost a silent owner as well", ({ client, job }) =>
    Effect.gen(function* () {
      const service = yield* client(without("a", "silence"))
      yield* passing(load(key, "first")(service))
      yield* Effect.forkScoped(Effect.repeat(service.get(key), Schedule.spaced("500 millis")))
      expect(yield* job(load(key, "second"), without("a", "silence"))).toBe("first")
    }))

  test("but jobs share what they load while the owner is down", ({ job, stop }) =>
    Effect.gen(function* () {
      yield* stop("a")
      yield* job(load(key, "first"))
      yield* TestClock.adjust("1 minute")
      expect(yield* job(load(key, "second"))).toBe("first")
    }))
})

describe("what is put on a fallback node that has had a handoff just before", () => {
  const key = keyOf(["a", "b"])

  for (const failover of ["standIn", "whenDown"] as const) {
    test(`is kept by new clients, and by one that has lost the owner earlier: ${failover}`, ({
      client,
      job,
      start,
      stop
    }) =>
      Effect.gen(function* () {
        const options = { attemptTimeout: "1 minute", failover } as const
        const service = yield* client(undefined, options)
        yield* Effect.all([stop("a"), passing(service.get(key))])
        yield* Effect.all([stop("b"), start("b"), job(get(keyOf(["b"])))])
        yield* job(put(key, "new"), undefined, options)
        expect(yield* job(get(key), undefined, options)).toBe("new")
        expect(yield* passing(get(key)(service))).toBe("new")
        expect(yield* job(get(key))).toBe("new")
      }))
  }
})

describe("more writes during an outage than a fallback node can list", () => {
  const [first, last, tag] = [keyOf(["a", "b"], "first:"), keyOf(["a", "b"], "last:"), keyOf(["a", "b"], "\u0001tag:")]
  const tagged = GhostDB.forSchema(Schema.String, { prefix: "", ttl: 3600, expiry: "exact" })
  const read = (key: string, tag: string, value: string) => (db: GhostDBService) =>
    Effect.provideService(tagged.getOrElse(key, Effect.succeed(value), { tags: [tag.slice(5)] }), GhostDB, db)
  const [expired, valid] = [keyOf(["c"], "expired:"), keyOf(["c"], "valid:")]
  const otherTag = keyOf(["a"], "\u0001tag:other:")

  const outage = ({ job, nodes, start, stop }: Effect.Success<typeof world>) =>
    Effect.gen(function* () {
      yield* job(putAll)
      yield* job((db) => Effect.all([put(first, "old")(db), put(last, "old")(db)]))
      yield* job((db) => Effect.all([read(expired, tag, "old")(db), read(valid, otherTag, "old")(db)]))
      yield* stop("a")
      yield* job((db) => db.delete(first))
      yield* overflow(nodes.b, "a")
      const writes = [GhostDB.delete(last), GhostDB.expireTags([tag.slice(5)])]
      yield* job((db) => Effect.provideService(Effect.all(writes), GhostDB, db))
      yield* start("a")
    })

  test("make the owner drop only the entries that were written", (world) =>
    Effect.gen(function* () {
      const { drops, job } = world
      yield* outage(world)
      expect([yield* job(get(first)), yield* job(get(last)), yield* job(getAll)]).toEqual([null, null, allOld])
      expect([yield* job(read(expired, tag, "new")), yield* job(read(valid, otherTag, "new"))]).toEqual(["new", "old"])
      expect(drops).toEqual(["written_while_away"])
    }))

  test("refuse a value that began to load before", ({ job, nodes, start, stop }) =>
    Effect.gen(function* () {
      const Key = last
      const { Fence } = JSON.parse((yield* nodes.a.handle("get", JSON.stringify({ Gobj: { Key }, Fence: "" }))).body)
      yield* stop("a")
      yield* overflow(nodes.b, "a")
      yield* job((db) => db.delete(Key))
      yield* start("a")
      yield* job(get(first))
      yield* nodes.a.handle("put", JSON.stringify({ Gobj: { Key, Value: "old", TTL: -1 }, Fence }))
      expect(yield* job(get(Key))).toBeNull()
    }))

  test("empty the owner if a proxy does not pass the filter", (world) =>
    Effect.gen(function* () {
      yield* outage(world)
      const found = yield* world.job(get(first), (_, __, body) => (body.length > 100_000 ? 413 : undefined))
      expect([found, world.drops]).toEqual([null, ["all_written_while_away"]])
    }))

  test("empty the owner if the fallback node has restarted, since a snapshot holds no filter", (world) =>
    Effect.gen(function* () {
      yield* outage(world)
      yield* world.restart("b")
      expect([yield* world.job(get(first)), world.drops]).toEqual([null, ["all_written_while_away"]])
    }))
})

test("a plain SDK's delete on a fallback node counts for this client, and for the owner", ({
  job,
  nodes,
  start,
  stop
}) =>
  Effect.gen(function* () {
    const Key = keyOf(["a", "b"])
    yield* job(put(Key, "old"))
    yield* stop("a")
    yield* job(load(Key, "old"))
    yield* nodes.b.handle("delete", JSON.stringify({ Gobj: { Key } }))
    expect(yield* job(get(Key))).toBeNull()
    yield* start("a")
    expect(yield* job(get(Key))).toBeNull()
  }))

test("a fallback node lists an owner's entries among its own until the owner is back", ({ job, nodes, start, stop }) =>
  Effect.gen(function* () {
    const key = keyOf(["a", "b"])
    const listed = Effect.map(nodes.b.entries, (entries) => entries.map(({ key }) => key))
    yield* Effect.andThen(stop("a"), job(put(key, "new")))
    expect(yield* listed).toEqual([key])
    yield* Effect.andThen(start("a"), job(get(key)))
    expect(yield* listed).toEqual([])
  }))

describe("a node that has just started", () => {
  const key = keyOf(["a"])

  test("serves a short job within its deadline while another node is silent", ({ job, start }) =>
    Effect.gen(function* () {
      yield* start("a", false)
      expect(yield* job(put(key, "new"), without("b", "silence"), { deadline: "1 second" })).toBe("STORED")
    }))

  test("is named in the failure if its handoff takes too long", ({ job, start }) =>
    Effect.gen(function* () {
      yield* start("a", false)
      const way: Way = (_, command) => (command === "handover" ? "silence" : undefined)
      const error = yield* Effect.flip(job(get(key), way, { deadline: "500 millis" }))
      expect(error).toMatchObject({ failures: [{ node: "a", reason: "Deadline" }] })
    }))

  for (const status of [403, 404]) {
    test(`behind a proxy that answers /handover with ${status} fails a command at once, and says why`, ({
      client,
      start
    }) =>
      Effect.gen(function* () {
        yield* start("a", false)
        const db = yield* client((_, command) => (command === "handover" ? status : undefined))
        const detail = expect.stringContaining("/handover")
        expect(yield* Effect.flip(db.get(key))).toMatchObject({ failures: [{ node: "a", status, detail }] })
      }))
  }

  for (const limit of [2 ** 20, 20_000]) {
    test(`gets the hints of many long keys through a proxy that passes ${limit} bytes`, ({ drops, job, start, stop }) =>
      Effect.gen(function* () {
        const long = Array.from({ length: 3000 }, (_, i) => `${i}${"字".repeat(400)}`)
        const [deleted = ""] = long.filter((key) => Ring.owner(ring, key) === "a").slice(-1)
        yield* job(putAll)
        yield* job(put(deleted, "old"))
        yield* stop("a")
        yield* job((db) => Effect.provideService(GhostDB.deleteMany(long), GhostDB, db))
        yield* start("a")
        const sizes: Array<number> = []
        const way: Way = (_, __, body) => (sizes[sizes.push(Buffer.byteLength(body)) - 1]! > limit ? 413 : undefined)
        expect([yield* job(get(deleted), way), yield* job(getAll), drops]).toEqual([
          null,
          allOld,
          ["written_while_away"]
        ])
        expect(Math.max(...sizes)).toBeLessThan(2 ** 19)
      }))
  }
})

describe("a handoff that began before a node's last absence does not end that absence", () => {
  const key = keyOf(["a", "b"])
  const isSettle = (command: string, body: string) => command === "handover" && body.includes('"Known"')

  // A late message makes the peers' hints look younger than they are, which matters if the peers have just started.
  for (const uptime of ["1 second", "1 hour"] as const) {
    for (const absence of ["pause", "restart", "restart in place"] as const) {
      test(`its last message arrives after a second ${absence}, on nodes that have run for ${uptime}`, (world) =>
        Effect.gen(function* () {
          const { drops, job, nodes, restart, start, stop } = world
          const returns = (leftAt: number) => {
            if (absence === "restart") return restart("a")
            if (absence === "restart in place") return Effect.andThen(stop("a"), start("a"))
            return Effect.map(Clock.currentTimeMillis, (now) => nodes.a.unsafePaused(leftAt, now))
          }
          yield* job(putAll)
          yield* TestClock.adjust(uptime)
          yield* returns((yield* Clock.currentTimeMillis) - 1000)
          const frozenAt = yield* Clock.currentTimeMillis
          let held = ""
          yield* job(put(key, "new"), (node, command, body) => {
            if (isSettle(command, body)) held ||= body
            return node === "a" && held !== "" ? "silence" : undefined
          })
          yield* returns(frozenAt)
          expect(yield* nodes.a.handle("handover", held)).toMatchObject({ status: 200 })

          expect(yield* job(get(key))).toBeNull()
          expect(drops).toEqual(["written_while_away"])
        }))
    }
  }

  test("a report on an awaited peer that arrives after a pause costs no entry", ({ drops, job, nodes, restart }) =>
    Effect.gen(function* () {
      yield* job(putAll)
      yield* restart("a")
      yield* TestClock.adjust("1 second")
      expect(yield* job(get(key), without("b"))).toBeNull()
      yield* TestClock.adjust("10 seconds")
      const frozenAt = yield* Clock.currentTimeMillis
      let held = ""
      yield* job(get(key), (node, _, body) => {
        if (body.includes('"Kept"')) held ||= body
        return node === "a" && held !== "" ? "silence" : undefined
      })
      nodes.a.unsafePaused(frozenAt, yield* Clock.currentTimeMillis)
      expect(yield* nodes.a.handle("handover", held)).toMatchObject({ status: 200 })

      expect(drops).toEqual([])
      expect(yield* job(getAll)).toEqual(allOld)
    }))

  for (const hasLostIt of [false, true]) {
    test(`a client that ${hasLostIt ? "had" : "had not"} lost the node begins again`, (world) =>
      Effect.gen(function* () {
        const { client, drops, nodes, start, stop } = world
        const clock = yield* Clock.Clock
        let settles = 0
        const pausing: Way = (_, command, body) => {
          const now = clock.currentTimeMillisUnsafe()
          if (isSettle(command, body) && ++settles === 1) nodes.a.unsafePaused(now - 600, now)
          return undefined
        }
        const db = yield* client(pausing, { revive: Schedule.spaced("1 second") })
        yield* passing(putAll(db))
        yield* stop("a")
        if (hasLostIt) yield* passing(get(key)(db))
        yield* start("a")
        yield* passing(Effect.sleep("3 seconds"))
        expect(yield* passing(getAll(db))).toEqual(allOld)
        expect([settles, drops]).toEqual([2, []])
      }))
  }
})
