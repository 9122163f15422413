/** When the marker of local values counts as present. The test plays the channel. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as TagVersions from "../../../src/cache/tags/TagVersions.ts"
import { localMarker } from "../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import { FlushMarker } from "../../../src/near/local/FlushMarker.ts"
import { start } from "../../cache/table-driven/scenes.ts"
import { makeServer, nearCacheOn, noAnswer, onWrites } from "../processes.ts"

/** A process that has not seen the marker yet, which another process has made. */
const setUp = Effect.gen(function* () {
  const network = yield* (yield* makeServer()).connect()
  const plain = Service.backendOf(network.db)
  yield* new FlushMarker(() => 0).ensure(plain, () => Effect.succeed(true))
  const { db } = yield* nearCacheOn(network.db)
  const time = { now: 0 }
  const marker = new FlushMarker(() => time.now)
  const flush = Effect.orDie(Effect.provideService(GhostDB.flush, GhostDB, network.db))
  return {
    ...network,
    marker,
    time,
    flush,
    reportedFlush: Effect.map(flush, () => marker.reported()),
    exists: Effect.map(plain.get(localMarker), ({ _tag }) => _tag === "Hit"),
    /** Each of the first confirmations waits for one of these effects. */
    ensure: (...meanwhile: Array<Effect.Effect<unknown>>) =>
      Effect.suspend(() =>
        marker.ensure(Service.backendOf(db), () => Effect.as(meanwhile.shift() ?? Effect.void, true))
      ),
    unconfirmed: Effect.suspend(() => marker.ensure(plain, () => Effect.succeed(false)))
  }
})

describe("the marker is made again, so that later flushes are heard,", () => {
  it.effect("after a flush", () =>
    Effect.gen(function* () {
      const { ensure, exists, reportedFlush } = yield* setUp
      yield* Effect.all([ensure(), reportedFlush])
      expect([yield* ensure(), yield* exists]).toEqual([true, true])
    })
  )

  it.effect("after a flush between its read and the confirmation", () =>
    Effect.gen(function* () {
      const { ensure, exists, reportedFlush } = yield* setUp
      expect([yield* ensure(reportedFlush), yield* exists]).toEqual([true, true])
    })
  )

  it.effect("after a flush while the reply of its read was on its way", () =>
    Effect.gen(function* () {
      const { ensure, exists, inFlight, reportedFlush } = yield* setUp
      const { finish } = yield* inFlight(ensure())
      expect([yield* Effect.andThen(reportedFlush, finish), yield* exists]).toEqual([true, true])
    })
  )

  it.effect("if it is gone before a read has found it", () =>
    Effect.gen(function* () {
      const { ensure, exists, flush } = yield* setUp
      expect([yield* Effect.andThen(flush, ensure(flush)), yield* exists]).toEqual([true, true])
    })
  )
})

describe("no value is local while the marker", () => {
  it.effect("has no confirmation", () =>
    Effect.gen(function* () {
      const { marker, unconfirmed } = yield* setUp
      expect([yield* unconfirmed, marker.isThere]).toEqual([false, false])
    })
  )

  it.effect("is flushed again and again, and the read does not wait for that to end", () =>
    Effect.gen(function* () {
      const { ensure, reportedFlush } = yield* setUp
      expect(yield* ensure(...Effect.replicate(reportedFlush, TagVersions.attempts))).toBe(false)
    })
  )

  it.effect("cannot be read, which costs the read one request", () =>
    Effect.gen(function* () {
      const { during, ensure, marker, readsOf } = yield* setUp
      expect([yield* readsOf(during(() => noAnswer, ensure())), marker.isThere]).toEqual([1, false])
    })
  )

  it.effect("is refused, and for a second afterwards", () =>
    Effect.gen(function* () {
      const { during, ensure, flush, time } = yield* setUp
      const refusing = onWrites(() => noAnswer)
      const results = [yield* Effect.andThen(flush, during(refusing, ensure()))]
      for (time.now of [999, 1000]) results.push(yield* ensure())
      expect(results).toEqual([false, false, true])
    })
  )
})

it.effect("a slow caller takes the marker that another caller has found since the last report", () =>
  Effect.gen(function* () {
    const { ensure, marker, readsOf, reportedFlush } = yield* setUp
    const gate = yield* Latch.make()
    const slow = yield* start(ensure(gate.await))
    yield* Effect.all([reportedFlush, ensure()])
    expect([yield* readsOf(Effect.andThen(gate.open, Fiber.join(slow))), marker.isThere]).toEqual([0, true])
  })
)
