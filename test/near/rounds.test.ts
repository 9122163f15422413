/** When a consistent near cache sends its confirmations, and which reads each of them serves. */
import { setImmediate as turn } from "node:timers/promises"
import { afterEach, describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch } from "effect"
import { Client, GhostDB, NearCache, NodeServer, SocketTransport, TestCluster } from "effect-ghostdb"
import { vi } from "vitest"
import { Rounds } from "../../src/near/Rounds.ts"
import { start, within } from "../cache/table-driven/scenes.ts"
import { settle } from "../support/cache.ts"
import { consistent, onConfirmations, price, prices, withPrice } from "./confirming.ts"
import { nearCacheOn } from "./processes.ts"
import { expectSharing } from "./sharing.contract.ts"

it.effect.each([1, 3])("16 concurrent requests share their confirmations on %i nodes", (count) =>
  Effect.gen(function* () {
    const nodes = (yield* NodeServer.cluster({ nodes: count })).map(({ address }) => address)
    yield* expectSharing(yield* Client.make({ nodes }))
  }).pipe(Effect.provide(SocketTransport.layer))
)

describe("a round in flight", () => {
  const lateReply = (wait: Effect.Effect<void>) => onConfirmations((send) => Effect.tap(send, () => wait))

  it.effect("holds later reads back, which share the next round", () =>
    Effect.gen(function* () {
      const { network, reader, requestsOf } = yield* withPrice()
      const first = yield* network.heldUp(lateReply, reader(price))
      const later = yield* Effect.replicateEffect(start(reader(price)), 5)
      const all = Effect.andThen(first.finish, Effect.forEach(later, Fiber.join))
      expect(yield* requestsOf(all)).toEqual({ confirmations: 1, gets: 0 })
    })
  )

  it.effect("does not hold back the first confirmation that a request waits for after its write", () =>
    Effect.gen(function* () {
      const { network, raise, reader } = yield* withPrice()
      const first = yield* network.heldUp(lateReply, reader(price))
      const request = NearCache.together(Effect.andThen(GhostDB.put("other", 1), price))
      yield* raise
      expect([yield* within(0, reader(request)), yield* first.finish]).toEqual([2, 2])
    })
  )

  it.effect("holds a writer's further confirmations back", () =>
    Effect.gen(function* () {
      const { network, reader } = yield* withPrice()
      const gate = yield* Latch.make()
      const request = yield* start(
        reader(NearCache.together(Effect.all([GhostDB.put("other", 1), price, gate.await, price])))
      )
      yield* network.heldUp(lateReply, reader(price))
      expect(yield* within(0, Effect.andThen(gate.open, Fiber.join(request)))).toBe("waits")
    })
  )

  it.effect("does not cover a read that began after it was sent", () =>
    Effect.gen(function* () {
      const { network, raise, reader } = yield* withPrice()
      const first = yield* network.heldUp(lateReply, reader(price))
      const later = yield* Effect.andThen(raise, start(reader(price)))
      expect([yield* first.finish, yield* Fiber.join(later)]).toEqual([1, 2])
    })
  )

  it.effect("does not hold a lone caller back, whose last request has sent it beside a miss", () =>
    Effect.gen(function* () {
      const { network, reader } = yield* withPrice()
      yield* network.heldUp(lateReply, reader(NearCache.together(GhostDB.get("absent"))))
      expect(yield* within(0, reader(price))).toBe(1)
    })
  )

  it.effect("takes a lone caller one round trip for each read", () =>
    Effect.gen(function* () {
      const { network, reader } = yield* withPrice()
      const delayed = onConfirmations((send) => Effect.delay(send, 1))
      const reads = Effect.replicateEffect(within(1, reader(price)), 3)
      expect(yield* network.during(delayed, reads)).toEqual([1, 1, 1])
    })
  )

  it.effect("holds no read back whose timeout is too short for two rounds", () =>
    Effect.gen(function* () {
      const { network, reader } = yield* withPrice()
      const far = onConfirmations((send) => Effect.delay(send, 300))
      const two = Effect.andThen(start(reader(price)), within(300, reader(price)))
      const reads = Effect.all([within(300, reader(price)), two, two])
      expect(yield* network.during(far, reads)).toEqual([1, 1, 1])
    })
  )

  it.effect("that is never answered costs all reads one readTimeout, and holds nothing back afterwards", () =>
    Effect.gen(function* () {
      const { network, raise, reader, requestsOf } = yield* withPrice()
      const first = yield* network.heldUp(lateReply, reader(price))
      yield* Effect.andThen(raise, within(300, Effect.void))
      const later = yield* start(reader(price))
      expect(yield* within(200, Effect.forEach([first.fiber, later], Fiber.join))).toEqual([2, 2])
      yield* reader(price)
      expect(yield* requestsOf(price)).toEqual({ confirmations: 1, gets: 0 })
    })
  )

  it.effect.each(["node-1", "node-2", "node-3"])("covers no read until %s has answered too", (node) =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const { run, stats } = yield* nearCacheOn(yield* cluster.client(), consistent)
      yield* Effect.all([prices.put("tea", 1), settle, run(price), run(price)])
      yield* cluster.inject(node, "hang", { command: "ping" })
      const { hits } = yield* stats
      const reads = Effect.forEach(yield* Effect.replicateEffect(start(run(price)), 2), Fiber.join)
      expect([yield* within(400, reads), yield* within(100, reads)]).toEqual(["waits", [1, 1]])
      expect(yield* stats).toMatchObject({ hits })
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 3 })))
  )
})

describe("the next round", () => {
  afterEach(() => {
    vi.useRealTimers()
    vi.unstubAllGlobals()
  })

  const setUp = ({ turnTime = 0, usesEventLoop = true } = {}) => {
    const state = { sent: 0, isAwaited: false, now: 0 }
    const rounds = new Rounds({
      send: () => void state.sent++,
      isAwaited: () => state.isAwaited,
      now: () => state.now,
      usesEventLoop
    })
    const alone = () => rounds.request(500)
    const behindAnother = () => {
      state.isAwaited = true
      rounds.request(500)
      state.isAwaited = false
      rounds.confirmed(Infinity)
    }
    /** Counts the turns of the event loop until the round of a read is sent, up to ten. */
    const turnsOf = async (read: () => void) => {
      const before = state.sent
      read()
      for (let microtask = 0; microtask < 10; microtask++) await Promise.resolve()
      let turns = 0
      for (; state.sent === before && turns < 10; turns++) {
        state.now += turnTime
        await turn()
      }
      return turns
    }
    return { alone, behindAnother, rounds, state, turnsOf }
  }

  it("waits for a turn only while callers meet", async () => {
    const { alone, behindAnother, turnsOf } = setUp()
    const turns: Array<number> = []
    for (const read of [alone, alone, behindAnother, alone, alone]) turns.push(await turnsOf(read))
    expect(turns).toEqual([0, 0, 1, 1, 0])
  })

  it.each([
    [0.1, 1],
    [1, 4],
    [6, 2],
    [50, 1]
  ])("gathers callers through turns of %d ms for %i of them, but holds no lone caller up", async (turnTime, turns) => {
    const { alone, behindAnother, turnsOf } = setUp({ turnTime })
    expect([await turnsOf(alone), await turnsOf(behindAnother)]).toEqual([0, turns])
  })

  it("leaves at once and only once for a writer, and later rounds still gather", async () => {
    const { alone, behindAnother, rounds, turnsOf } = setUp({ turnTime: 1 })
    const writer = () => rounds.hurry()
    const turns: Array<number> = []
    behindAnother()
    for (const read of [writer, () => {}, writer, alone]) turns.push(await turnsOf(read))
    expect(turns).toEqual([0, 10, 0, 4])
  })

  it("leaves once for a lone caller and a writer who come together", async () => {
    const { alone, rounds, state } = setUp()
    alone()
    rounds.hurry()
    await turn()
    expect(state.sent).toBe(1)
  })

  it("waits for no turn after a refusal", async () => {
    const { alone, behindAnother, rounds, turnsOf } = setUp()
    await turnsOf(behindAnother)
    rounds.failed()
    expect(await turnsOf(alone)).toBe(0)
  })

  it("waits for no turn if the nodes are in this process", async () => {
    const { behindAnother, turnsOf } = setUp({ usesEventLoop: false })
    expect(await turnsOf(behindAnother)).toBe(0)
  })

  it.each([
    ["under fake timers", () => vi.useFakeTimers({ toFake: ["setImmediate", "queueMicrotask"] })],
    ["under a mock that never calls back", () => vi.stubGlobal("setImmediate", () => {})],
    ["in a runtime without setImmediate", () => vi.stubGlobal("setImmediate", undefined)]
  ])("waits for no turn %s", async (_, replaceTimers) => {
    const { behindAnother, turnsOf } = setUp()
    replaceTimers()
    expect(await turnsOf(behindAnother)).toBe(0)
  })
})
