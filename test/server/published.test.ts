import { readFileSync } from "node:fs"
import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Effect, Option, Schedule, Schema, SchemaGetter } from "effect"
import { CacheNode, Dialect, GhostDB, TestCluster } from "effect-ghostdb"
import * as TestClock from "../support/TestClock.ts"

/** Exchanges with a server that holds 5 entries and looks for expired ones every second. */
const Kept = Schema.fromJsonString(
  Schema.Array(
    Schema.Struct({
      /** Seconds since the exchange before it. */
      after: Schema.optional(Schema.NullOr(Schema.Number)).pipe(
        Schema.decodeTo(Schema.Number, {
          decode: SchemaGetter.transformOptional((value) => Option.some(Option.getOrUndefined(value) ?? 0)),
          encode: SchemaGetter.passthroughSubtype()
        }),
        Schema.withConstructorDefault(Effect.sync(() => 0))
      ),
      command: Schema.String,
      request: Schema.Unknown,
      /** 0: the server had ended. */
      status: Schema.Number,
      body: Schema.String,
      note: Schema.String
    })
  )
)

describe("emulateQuirks keeps entries as published servers do", () => {
  for (const dialect of Dialect.literals) {
    it.effect(`${dialect}: the recorded exchanges`, () =>
      Effect.gen(function* () {
        const file = new URL(`../fixtures/kept-${dialect}.json`, import.meta.url)
        const exchanges = yield* Schema.decodeEffect(Kept)(readFileSync(file, "utf8"))
        const node = yield* CacheNode.make({
          dialect,
          emulateQuirks: true,
          keyspaceSize: 5,
          crawlerInterval: "1 second"
        })
        for (const [at, { after, body, command, note, request, status }] of exchanges.entries()) {
          yield* TestClock.adjust(after * 1000)
          const reply = yield* node.handle(command, JSON.stringify(request))
          const what = `${at}: ${command} ${JSON.stringify(request)} ${note}`
          if (status === 0) assert.strictEqual(reply.status, 500, what)
          else assert.deepStrictEqual([reply.status, reply.body], [status, body], what)
        }
      })
    )
  }
})

/** The client over nodes with the mistakes of published servers. */
describe("a client of published servers", () => {
  const layer = (dialect: Dialect, options: Parameters<typeof TestCluster.layer>[0] = {}) =>
    TestCluster.layer({ nodes: 1, dialect, emulateQuirks: true, ...options })

  for (const dialect of Dialect.literals) {
    describe.concurrent(dialect, () => {
      it.effect("an entry that is put again stays for its new time, single or in a batch", () =>
        Effect.gen(function* () {
          const keys = ["single", "one", "other"]
          yield* Effect.forEach(keys, (key) => GhostDB.put(key, "old", "1 minute"))
          yield* GhostDB.put("single", "new", "1 hour")
          yield* GhostDB.putMany([
            ["one", "new"],
            ["other", "new"]
          ])
          for (let i = 0; i < 5; i++) {
            yield* TestClock.adjust("10 minutes")
            for (const key of keys) assert.deepStrictEqual(yield* GhostDB.get(key), Option.some("new"))
          }
        }).pipe(Effect.provide(layer(dialect)))
      )

      it.effect("a full node that was flushed takes as many entries as before", () =>
        Effect.gen(function* () {
          const keys = Arr.makeBy(10, String)
          for (let i = 0; i < 3; i++) yield* Effect.forEach(keys, (key) => GhostDB.put(key, i))
          assert.strictEqual(yield* GhostDB.flush, "FLUSHED")
          yield* Effect.forEach(keys, (key) => GhostDB.put(key, "after"))
          for (const key of keys) assert.deepStrictEqual(yield* GhostDB.get(key), Option.some("after"))
        }).pipe(Effect.provide(layer(dialect, { keyspaceSize: 10 })))
      )

      it.effect("a node that miscounts its entries after another client's puts is flushed and revived as usual", () =>
        Effect.gen(function* () {
          const cluster = yield* TestCluster
          const careless = yield* cluster.client({ overwrites: false })
          for (let i = 0; i < 3; i++) yield* careless.put("key", i)
          for (const key of Arr.makeBy(12, String)) yield* careless.put(key, key)
          assert.strictEqual(yield* GhostDB.flush, "FLUSHED")
          assert.deepStrictEqual(yield* GhostDB.get("11"), Option.none())
          yield* cluster.stop("node-1")
          yield* Effect.flip(GhostDB.get("key"))
          yield* cluster.start("node-1", { keep: true })
          yield* TestClock.adjust("2 seconds")
          assert.strictEqual(yield* GhostDB.put("key", "back"), "STORED")
          assert.deepStrictEqual(yield* GhostDB.get("key"), Option.some("back"))
          const size = yield* GhostDB.nodeSize("node-1")
          if (dialect !== "v1") assert.isAtLeast(Option.getOrThrow(size), 0)
        }).pipe(
          Effect.provide(
            layer(dialect, {
              keyspaceSize: 10,
              client: { onRevival: "flush", revive: Schedule.spaced("500 millis") }
            })
          )
        )
      )
    })
  }

  it.effect("entries whose tag has expired twice are not served again once the node has filled up", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const node = yield* cluster.node("node-1")
      const users = GhostDB.forSchema(Schema.String, {
        prefix: "user:",
        ttl: "1 day",
        expiry: "exact",
        tags: () => ["users"]
      })
      yield* users.put("1", "old")
      yield* GhostDB.expireTags(["users"])
      yield* GhostDB.expireTags(["users"])
      for (let i = 0; i < 60; i++) {
        yield* GhostDB.put(`filler:${i}`, i)
        // They stay among the most recently used. A store that reads them would write a lost stamp again.
        for (const Key of ["user:1", "\u0001tag:users"]) yield* node.handle("get", JSON.stringify({ Gobj: { Key } }))
      }
      const found = yield* Effect.provideService(users.get("1"), GhostDB, yield* cluster.client())
      assert.deepStrictEqual(found, Option.none())
    }).pipe(Effect.provide(layer("v2", { keyspaceSize: 50 })))
  )
})
