/**
 * Entries that are put again, on servers that expire entries every second. A published server does not replace them by
 * itself: `careless` clients show what happens without the `delete` before each `put`.
 */
import { assert, describe } from "@effect/vitest"
import { Array as Arr, Effect, Option, Schedule, Schema } from "effect"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import * as RealCluster from "./RealCluster.ts"
import { clientOf, figure, isDead, scenario, whenTopology } from "./support.ts"

const careless = { overwrites: false } as const

const putAll = (db: GhostDBService, keys: ReadonlyArray<string>, value: number) =>
  Effect.forEach(keys, (key) => db.put(key, value), { concurrency: 32, discard: true })

for (const version of RealCluster.versions) {
  describe(`entries of ${version} servers`, () => {
    scenario("one that is put again stays for its new time, single or in a batch", () =>
      Effect.gen(function* () {
        const db = yield* clientOf(yield* RealCluster.make(version, 1, true))
        const keys = ["single", "one", "other"]
        yield* putAll(db, ["first", "second", "third", "fourth", "fifth"], 0)
        for (const key of keys) yield* db.put(key, "old", 2)
        yield* db.put("single", "new", "1 hour")
        yield* Effect.provideService(
          GhostDB.putMany(
            [
              ["one", "new"],
              ["other", "new"]
            ],
            { ttl: "1 hour" }
          ),
          GhostDB,
          db
        )
        for (let i = 0; i < 3; i++) {
          yield* Effect.sleep("2200 millis")
          for (const key of keys) assert.deepStrictEqual(yield* db.get(key), Option.some("new"))
        }
      })
    )

    // A raft server keeps its log in memory as well.
    if (version !== "raft")
      scenario("15,000 puts of one key of 20 KB take the memory of a few", () =>
        Effect.gen(function* () {
          const nodes = yield* RealCluster.make(version, 1)
          const db = yield* clientOf(nodes)
          const before = yield* nodes[0]!.memory
          const value = "x".repeat(20_000)
          yield* Effect.forEach(Arr.range(1, 15_000), () => db.put("same key", value), {
            concurrency: 32,
            discard: true
          })
          const more = (yield* nodes[0]!.memory) - before
          yield* figure(`${version}: 15,000 puts of a key of 20 KB, MiB more in the server`, more)
          assert.isBelow(more, 100)
        })
      )

    scenario("one whose tag has expired twice is not served again when the node has filled up", () =>
      Effect.gen(function* () {
        const nodes = yield* RealCluster.make(version, 1, true, 50)
        const db = yield* clientOf(nodes)
        const users = GhostDB.forSchema(Schema.String, {
          prefix: "user:",
          ttl: "1 hour",
          expiry: "exact",
          tags: () => ["users"]
        })
        const on = Effect.provideService(GhostDB, db)
        yield* on(users.put("1", "the old name"))
        yield* on(GhostDB.expireTags(["users"]))
        yield* on(GhostDB.expireTags(["users"]))
        for (let i = 0; i < 60; i++) {
          yield* db.put(`other:${i}`, i)
          // They stay among the most recently used. A store that reads them would write a lost stamp again.
          for (const Key of ["user:1", "\u0001tag:users"]) {
            yield* RealCluster.post(nodes[0]!.address, "get", JSON.stringify({ Key, Gobj: { Key } }))
          }
        }
        const another = yield* clientOf(nodes)
        assert.deepStrictEqual(yield* Effect.provideService(users.get("1"), GhostDB, another), Option.none())
      })
    )

    scenario("a full node that is flushed goes on, with room for as many", () =>
      Effect.gen(function* () {
        const nodes = yield* RealCluster.make(version, 1, true, 50)
        const db = yield* clientOf(nodes)
        const keys = Arr.makeBy(50, (i) => `key:${i}`)
        for (const value of [1, 2]) yield* putAll(db, keys, value)
        assert.strictEqual(yield* db.flush, "FLUSHED")
        yield* putAll(db, keys, 3)
        for (const key of keys) assert.deepStrictEqual(yield* db.get(key), Option.some(3))
        assert.isTrue(yield* nodes[0]!.isRunning)
      })
    )

    scenario("a node that counts them below 0 is as healthy as any: it is written, counted, flushed and revived", () =>
      Effect.gen(function* () {
        const nodes = yield* RealCluster.make(version, 1, true, 100)
        const [node] = nodes
        const other = yield* clientOf(nodes, careless)
        const twice = Arr.makeBy(10, (i) => `twice:${i}`)
        for (const value of [1, 2]) yield* putAll(other, twice, value)
        yield* putAll(other, Arr.makeBy(240, String), 1)
        yield* other.flush
        if (version !== "v1") {
          const { Gobj } = yield* Effect.flatMap(RealCluster.post(node!.address, "nodeSize"), Schema.decodeEffect(Size))
          yield* figure(`${version}: entries of an empty node by its own count`, Gobj.Value)
          assert.isBelow(Gobj.Value, 0)
        }
        const db = yield* clientOf(nodes, { onRevival: "flush", revive: Schedule.spaced("200 millis") })
        const size = yield* db.nodeSize(node!.address)
        assert.deepStrictEqual(size, version === "v1" ? Option.none() : Option.some(0))
        assert.strictEqual(yield* db.flush, "FLUSHED")
        assert.strictEqual(yield* db.put("key", 1), "STORED")
        if (version === "raft") return
        yield* node!.unplug
        yield* Effect.flip(db.get("key"))
        yield* whenTopology(db, isDead(node!))
        yield* node!.plug
        yield* whenTopology(db, ({ live }) => live.length === 1)
        assert.deepStrictEqual(yield* db.get("key"), Option.none())
      })
    )
  })
}

const Size = Schema.fromJsonString(Schema.Struct({ Gobj: Schema.Struct({ Value: Schema.Number }) }))
