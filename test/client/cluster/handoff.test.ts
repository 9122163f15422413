import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schedule, Schema } from "effect"
import { CacheNode, Client, type Dialect, GhostDB, type GhostDBService, Ring, TestCluster } from "effect-ghostdb"
import { HintStore } from "../../../src/server/handoff/HintStore.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import * as TestClock from "../../support/TestClock.ts"

const keys = Array.from({ length: 60 }, (_, i) => `key:${i}`)
const replicas = 10
/** Finds out only by itself what others have noticed. */
const options = { replicas, revive: Schedule.recurs(0), metrics: false } as const

const putAll = (db: GhostDBService, value: string) =>
  Effect.forEach(keys, (key) => db.put(key, value), { discard: true })
const getAll = (db: GhostDBService) => Effect.forEach(keys, db.get)
const values = (found: ReadonlyArray<Option.Option<unknown>>) => new Set(found.flatMap((one) => Option.toArray(one)))

/** A cluster without a client that would notice anything on its own, and a node that owns some of the keys. */
const worldOf = (dialect: Dialect | "auto") =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    const owner = Ring.owner(Ring.make(cluster.nodes, { replicas }), keys[0]!)!
    const others = cluster.nodes.filter((node) => node !== owner)
    const isOwn = (key: string) => Ring.owner(Ring.make(cluster.nodes, { replicas }), key) === owner
    return { cluster, isOwn, owner, others, client: cluster.client({ ...options, dialect }) }
  })

const run = <A, E>(dialect: "v1" | "v2", test: Effect.Effect<A, E, TestCluster | import("effect").Scope.Scope>) =>
  test.pipe(Effect.scoped, Effect.provide(TestCluster.layer({ dialect, client: { metrics: false } })))

for (const [dialect, configured] of [
  ["v1", "auto"],
  ["v2", "auto"],
  ["v1", "v1"],
  ["v2", "v2"]
] as const) {
  const world = worldOf(configured)
  describe(`a ${dialect} node that was away with its entries, for clients with dialect: "${configured}"`, () => {
    it.effect("serves no value that was overwritten while it was down, even if the writing client has closed", () =>
      run(
        dialect,
        Effect.gen(function* () {
          const { client, cluster, owner } = yield* world
          const [unaware, later] = [yield* client, yield* client]
          yield* putAll(unaware, "old")
          yield* cluster.stop(owner)
          yield* Effect.scoped(Effect.flatMap(client, (db) => putAll(db, "new")))
          yield* cluster.start(owner, { keep: true })
          expect(values(yield* getAll(unaware))).toEqual(new Set(["new"]))
          expect(values(yield* getAll(later))).toEqual(new Set(["new"]))
          yield* putAll(later, "newest")
          expect(values(yield* getAll(unaware))).toEqual(new Set(["newest"]))
        })
      )
    )

    it.effect("serves nothing that was deleted or flushed meanwhile, and keeps the rest", () =>
      run(
        dialect,
        Effect.gen(function* () {
          const { client, cluster, owner } = yield* world
          const db = yield* client
          const [deleted = [], kept = []] = [keys.slice(0, 20), keys.slice(20)]
          yield* putAll(db, "old")
          yield* cluster.stop(owner)
          for (const key of deleted) yield* db.delete(key)
          yield* cluster.start(owner, { keep: true })
          const other = yield* client
          expect(values(yield* Effect.forEach(deleted, other.get))).toEqual(new Set())
          expect((yield* Effect.forEach(kept, other.get)).every(Option.isSome)).toBe(true)
          yield* cluster.stop(owner)
          expect(yield* other.flush).toBe("ERR_FLUSH")
          yield* cluster.start(owner, { keep: true })
          expect(values(yield* getAll(yield* client))).toEqual(new Set())
        })
      )
    )

    it.effect("serves its keys at once, also to clients that still believe that it is down", () =>
      run(
        dialect,
        Effect.gen(function* () {
          const { client, cluster, owner } = yield* world
          const [one, other] = [yield* client, yield* client]
          yield* cluster.stop(owner)
          yield* putAll(one, "during")
          expect(values(yield* getAll(other))).toEqual(new Set(["during"]))
          yield* cluster.start(owner)
          const third = yield* client
          yield* putAll(third, "after")
          // Both still believe that the owner is away.
          expect(values(yield* getAll(one))).toEqual(new Set(["after"]))
          yield* putAll(other, "last")
          expect(values(yield* getAll(third))).toEqual(new Set(["last"]))
          yield* cluster.stop(owner)
          expect([...values(yield* getAll(third))].filter((value) => value !== "last")).toEqual([])
        })
      )
    )

    it.effect("has no tag version that was replaced meanwhile, whatever the clocks said", () =>
      run(
        dialect,
        Effect.gen(function* () {
          const { client, cluster, isOwn, owner } = yield* world
          const versions = keys.map((key) => `\u0001tag:${key}`).filter(isOwn)
          const db = yield* client
          for (const key of versions) yield* db.put(key, { at: 9, id: "a" })
          yield* cluster.stop(owner)
          for (const key of versions) yield* db.put(key, { at: 2, id: "b" })
          yield* cluster.start(owner, { keep: true })
          const found = yield* Effect.forEach(versions, (yield* client).get)
          expect([...values(found)]).toEqual(
            versions.map(() => ({ at: 10, id: expect.stringMatching(/.{8}/), until: 30 * 86_400_000 }))
          )
        })
      )
    )

    it.effect("keeps its entries if a client notices its return late, while another node is down", () =>
      run(
        dialect,
        Effect.gen(function* () {
          const { client, cluster, isOwn, others, owner } = yield* world
          const late = yield* client
          yield* putAll(late, "kept")
          yield* cluster.stop(owner)
          yield* getAll(late)
          yield* TestClock.adjust("1 second")
          yield* cluster.start(owner, { keep: true })
          yield* getAll(yield* client)
          yield* cluster.stop(others[0]!)
          yield* getAll(late)
          expect((yield* Effect.forEach(keys.filter(isOwn), late.get)).every(Option.isSome)).toBe(true)
        })
      )
    )

    it.effect("is emptied by the flush of a client that has not noticed its return", () =>
      run(
        dialect,
        Effect.gen(function* () {
          const { client, cluster, owner } = yield* world
          const [unaware, other] = [yield* client, yield* client]
          yield* cluster.stop(owner)
          yield* getAll(unaware)
          yield* cluster.start(owner, { keep: true })
          yield* putAll(other, "old")
          expect(yield* unaware.flush).toBe("FLUSHED")
          expect(values(yield* getAll(other))).toEqual(new Set())
        })
      )
    )

    it.effect("is emptied by such a flush too if its fallback nodes have restarted, and forgotten its return", () =>
      run(
        dialect,
        Effect.gen(function* () {
          const { client, cluster, others, owner } = yield* world
          const [unaware, other] = [yield* client, yield* client]
          yield* cluster.stop(owner)
          yield* getAll(unaware)
          yield* cluster.start(owner, { keep: true })
          yield* putAll(other, "old")
          yield* TestClock.adjust("1 second")
          for (const node of others) yield* Effect.andThen(cluster.stop(node), cluster.start(node))
          expect(yield* unaware.flush).toBe("FLUSHED")
          expect(yield* other.get(keys[0]!)).toEqual(Option.none())
        })
      )
    )

    it.effect("drops its entries if the fallback nodes have restarted and lost their hints", () =>
      run(
        dialect,
        Effect.gen(function* () {
          const { client, cluster, others, owner } = yield* world
          const db = yield* client
          yield* putAll(db, "old")
          yield* cluster.stop(owner)
          yield* putAll(db, "new")
          yield* TestClock.adjust("1 second")
          for (const other of others) yield* Effect.andThen(cluster.stop(other), cluster.start(other))
          yield* cluster.start(owner, { keep: true })
          expect(values(yield* getAll(yield* client))).toEqual(new Set())
        })
      )
    )
  })
}

it.effect("other clients pass on to a node the hints of a client that could not reach it and has closed", () =>
  Effect.gen(function* () {
    const nodes: Record<string, CacheNode.CacheNode> = { a: yield* CacheNode.make(), b: yield* CacheNode.make() }
    const clientWithout = (hidden: string) =>
      Effect.provide(
        Client.make({ ...options, retry: Schedule.recurs(0), nodes: Object.keys(nodes) }),
        FakeTransport.layer((node, command, body) =>
          node === hidden ? Effect.fail({ reason: "Unreachable", detail: "cut" }) : nodes[node]!.handle(command, body)
        )
      )
    const reader = yield* clientWithout("")
    yield* putAll(reader, "old")
    yield* Effect.scoped(Effect.flatMap(clientWithout("a"), (db) => putAll(db, "new")))
    expect(values(yield* getAll(reader))).toEqual(new Set(["old", "new"]))
    yield* TestClock.adjust("500 millis")
    yield* getAll(reader)
    yield* TestClock.adjust("1 milli")
    expect(values(yield* getAll(reader))).toEqual(new Set(["new"]))
  })
)

it.effect("a fallback node leaves no hint for a tag version that a load adds, but for one that is put or deleted", () =>
  Effect.gen(function* () {
    const node = yield* CacheNode.make()
    const send = (command: string, Key: string, Fence = "") =>
      node.handle(command, JSON.stringify({ Gobj: { Key, Value: 1, TTL: -1 }, Fence, Absent: "owner 0" }))
    const [added, put, deleted] = ["\u0001tag:added", "\u0001tag:put", "\u0001tag:deleted"] as const
    for (const key of [added, put, deleted]) yield* send("add", key, JSON.parse((yield* send("get", key)).body).Fence)
    expect(yield* node.size).toBe(3)
    yield* send("put", put)
    yield* send("delete", deleted)
    const { body } = yield* node.handle("handover", '{"Owner":"owner","IsBack":true}')
    expect(JSON.parse(body).Written).toEqual([put, deleted])
  })
)

describe("what a client has fetched for an owner, and has not passed on", () => {
  const leased = (count: number) => {
    const hints = new HintStore()
    for (let i = 0; i < count; i++) hints.add("a", `key:${i}`, 0, 0)
    return { hints, first: hints.lease("a", 0)! }
  }

  it("is offered to the next client within 300 ms for 3 keys, and within 2.5 seconds for 90,000", () => {
    expect(leased(3).hints.lease("a", 100)).toBeUndefined()
    expect(leased(3).hints.lease("a", 300)?.keys.listed?.size).toBe(3)
    expect(leased(90_000).hints.lease("a", 1500)).toBeUndefined()
    expect(leased(90_000).hints.lease("a", 2500)?.keys.listed?.size).toBe(90_000)
  })

  it("is forgotten when the slow client confirms it, unless more was fetched since", () => {
    for (const isMore of [false, true]) {
      const { hints, first } = leased(3)
      if (isMore) hints.add("a", "key:0", 10, 0)
      hints.lease("a", 3000)
      hints.confirm("a", first.id)
      expect(hints.owners(10)).toEqual(isMore ? ["a"] : [])
    }
  })
})

describe("a tag version that a node makes", () => {
  const day = 86_400_000
  const tag = "\u0001tag:a"
  const made = Effect.map(CacheNode.make(), (node) => ({
    node,
    hint: (key: string, Renews?: boolean) => node.handle("handover", JSON.stringify({ Written: [key], Renews })),
    send: (command: string, Value?: object, TTL = -1) =>
      Effect.map(node.handle(command, JSON.stringify({ Gobj: { Key: tag, Value, TTL }, Fence: "" })), ({ body }) =>
        JSON.parse(body)
      ),
    ends: Effect.map(node.entries, (all) => all.map(({ expiresAt, value }) => [JSON.parse(value).until, expiresAt]))
  }))

  it.effect("for a hint ends when it says, and leaves another epoch, so that no entry of 0.2.0 is valid again", () =>
    Effect.gen(function* () {
      const { ends, hint, node, send } = yield* made
      const epoch = Effect.map(send("get"), ({ Fence }) => Fence.split("-")[3])
      const before = yield* epoch
      yield* hint(tag, true)
      expect(yield* ends).toEqual([[30 * day, 30 * day + 60_000]])
      yield* TestClock.adjust(31 * day)
      expect(yield* node.size).toBe(0)
      expect(yield* epoch).not.toBe(before)
    })
  )

  it.effect("for a hint is renewed by a load whose entry would outlive it", () =>
    Effect.gen(function* () {
      const { hint, node } = yield* made
      const transport = FakeTransport.layer((_, command, body) => node.handle(command, body))
      const db = yield* Effect.provide(Client.make({ nodes: ["a"], ...options }), transport)
      const store = GhostDB.forSchema(Schema.String, { prefix: "", expiry: "exact", ttl: "90 days", tags: ["a"] })
      yield* hint(tag, true)
      const found = yield* Effect.gen(function* () {
        yield* store.getOrElse("key", Effect.succeed("value"))
        yield* GhostDB.awaitIdle
        yield* TestClock.adjust(80 * day)
        return yield* store.get("key")
      }).pipe(Effect.provideService(GhostDB, db))
      expect(found).toEqual(Option.some("value"))
    }).pipe(Effect.scoped)
  )

  it.effect(
    "for a hint has no end if nobody would renew it: a generation, or that of an earlier release's client",
    () =>
      Effect.gen(function* () {
        const { ends, hint } = yield* made
        yield* hint("\u0001Persistence-generation:a", true)
        yield* hint(tag)
        expect(yield* ends).toEqual(Array(2).fill([undefined, Infinity]))
      })
  )

  it.effect("for an expiry from a client whose clock is behind gets the lifetime that this client asked for", () =>
    Effect.gen(function* () {
      const { ends, send } = yield* made
      yield* send("put", { at: 9, id: "a", until: 600_000 }, 660)
      yield* send("put", { at: 2, id: "b", until: 3_600_000 }, 3660)
      expect(yield* ends).toEqual([[3_600_000, 3_660_000]])
    })
  )
})

it.effect("nodes that stop at the instant of their start keep their entries, whenever they return", () =>
  Effect.gen(function* () {
    // A schedule with jitter leaves a test clock at such times, and the ages in messages are rounded then.
    for (let step = 1; step <= 40; step++) {
      const found = yield* run(
        "v2",
        Effect.gen(function* () {
          const cluster = yield* TestCluster
          const db = yield* cluster.client({ ...options, retry: Schedule.recurs(0) })
          yield* db.put("a", step)
          yield* Effect.forEach(cluster.nodes, (node) => cluster.stop(node))
          yield* Effect.flip(db.get("a"))
          for (const millis of [1000, 1000 / 7, step / 13]) yield* TestClock.adjust(millis)
          yield* Effect.forEach(cluster.nodes, (node) => cluster.start(node, { keep: true }))
          return yield* db.get("a")
        })
      )
      expect(found).toEqual(Option.some(step))
    }
  })
)
