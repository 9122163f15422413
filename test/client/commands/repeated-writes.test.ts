/** On nodes, a write that is sent again applies once, and one that arrives late undoes nothing. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Logger, Option, Result, Schedule, type Scope } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import { Receipts } from "../../../src/server/node/WriteReceipts.ts"
import { WriteTimes } from "../../../src/server/node/WriteTimeline.ts"
import * as Clocks from "../../support/Clocks.ts"
import * as TestClock from "../../support/TestClock.ts"

const node = "node-1"

for (const dialect of ["v1", "v2", "raft"] as const) {
  for (const isTold of [false, true]) {
    describe(`in ${dialect}, for a client that ${isTold ? "is told" : "asks for"} the dialect`, () => {
      const options = { retry: Schedule.recurs(2), ...(isTold ? { dialect } : {}) }
      const test = (name: string, body: Effect.Effect<void, unknown, GhostDB | TestCluster | Scope.Scope>) =>
        it.effect(name, () =>
          body.pipe(Effect.provide([TestCluster.layer({ nodes: 1, dialect, client: options }), Logger.layer([])]))
        )
      const found = Effect.map(GhostDB.get("k"), Option.getOrNull)

      test(
        "a write whose reply is lost reports its first outcome, also in a batch",
        Effect.gen(function* () {
          const cluster = yield* TestCluster
          const losing = <A, E, R>(command: "put" | "add" | "delete", write: Effect.Effect<A, E, R>) =>
            Effect.andThen(cluster.inject(node, "resetReply", { command, times: 1 }), write)
          expect(yield* losing("add", GhostDB.add("k", 1))).toBe("STORED")
          expect([yield* losing("put", GhostDB.put("k", 2)), yield* found]).toEqual(["STORED", 2])
          expect(yield* losing("delete", GhostDB.delete("k"))).toBe("REMOVED")
          const added = yield* losing(
            "add",
            GhostDB.addMany([
              ["a", 1],
              ["b", 1]
            ])
          )
          expect([...added.values()]).toEqual([Result.succeed("STORED"), Result.succeed("STORED")])
        })
      )

      const writes = {
        put: GhostDB.put("k", "late"),
        add: GhostDB.add("k", "late"),
        delete: GhostDB.delete("k"),
        flush: GhostDB.flush
      }
      for (const [caller, timeout] of [
        ["has had the answer to a repeat", "1 minute"],
        ["has left", "10 millis"]
      ] as const) {
        test(
          `a write undoes no later one if it arrives after its caller ${caller}`,
          Effect.gen(function* () {
            const cluster = yield* TestCluster
            const other = yield* cluster.client()
            for (const command of ["put", "add", "delete", "flush"] as const) {
              yield* Effect.all([GhostDB.delete("k"), other.get("k")])
              yield* cluster.inject(node, { latency: "3 seconds" }, { command, times: 1 })
              const write: Effect.Effect<string, unknown, GhostDB> = writes[command]
              const writing = yield* Effect.forkChild(Effect.timeoutOption(write, timeout))
              yield* Effect.andThen(TestClock.adjust("2 seconds"), Fiber.join(writing))
              const later = command === "put" || command === "add" ? null : "later"
              yield* later === null ? other.delete("k") : other.put("k", later)
              yield* TestClock.adjust("2 seconds")
              expect([command, yield* found]).toEqual([command, later])
            }
          })
        )
      }
    })
  }
}

describe("a node", () => {
  const cluster = Effect.provide(TestCluster.layer({ nodes: 1 }))

  it.effect("applies a late write if its key was left alone, and the repeat for a caller who still waits", () =>
    Effect.gen(function* () {
      const nodes = yield* TestCluster
      const other = yield* nodes.client()
      yield* Effect.all([GhostDB.ping, other.ping])
      yield* nodes.inject(node, { latency: "500 millis" }, { command: "put", times: 2 })
      yield* Effect.forkChild(Effect.timeoutOption(GhostDB.put("alone", 1), "10 millis"))
      const writing = yield* Effect.forkChild(GhostDB.put("k", 1))
      yield* Effect.all([TestClock.adjust("200 millis"), other.delete("k"), TestClock.adjust("300 millis")])
      expect(yield* Fiber.join(writing)).toBe("STORED")
      expect([yield* other.get("alone"), yield* other.get("k")]).toEqual([Option.some(1), Option.some(1)])
    }).pipe(cluster)
  )

  it.effect.each([-3_600_000, 3_600_000])("costs a client whose clock is %d ms ahead one more request", (lead) =>
    Effect.gen(function* () {
      const [nodes, clock] = [yield* TestCluster, yield* Clock.Clock]
      const wrong = Clocks.make({
        wall: () => clock.currentTimeMillisUnsafe() + lead,
        monotonic: () => clock.monotonicTimeNanosUnsafe(),
        sleep: (duration) => clock.sleep(duration)
      })
      const db = yield* Effect.provideService(nodes.client(), Clock.Clock, wrong)
      expect(yield* Effect.forEach([1, 2, 3], (value) => db.put("k", value))).toEqual(["STORED", "STORED", "STORED"])
      expect((yield* (yield* nodes.node(node)).commandCounts).put).toBe(4)
    }).pipe(cluster)
  )

  it("keeps a bounded number of receipts, and the latest ones", () => {
    const receipts = new Receipts<number>()
    const send = (lane: number, outcome: number) =>
      receipts.once(
        { sender: "a", lane, serial: 1, sentAt: 0, within: 1 },
        0,
        () => true,
        () => outcome
      )
    for (let lane = 0; lane < 70_000; lane++) send(lane, 1)
    expect([send(69_999, 2), send(40_000, 2), send(0, 2)]).toEqual([1, 1, 2])
  })

  it("knows how many writes it had taken by a recent time, and not by a distant one", () => {
    const times = new WriteTimes(0)
    for (let now = 1; now <= 100_000; now++) times.tick(now, now >> 1)
    expect([99_997, 99_998, 99_999, 5].map((time) => times.countAt(time))).toEqual([49_999, 49_999, 50_000, undefined])
  })
})
