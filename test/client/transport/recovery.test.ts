/** What trouble takes from a connection comes back: see `src/recovery.md`. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber } from "effect"
import * as Clocks from "../../support/Clocks.ts"
import { all, connect, numbers } from "../../support/posts.ts"
import { echo, http, listen } from "../../support/RawServer.ts"
import * as TestClock from "../../support/TestClock.ts"
import { until } from "../../support/until.ts"

const attemptTimeout = 1000
const pipelining = 256

/** A client with a clock that can jump ahead of its timers, as in a pause, and a node that answers on demand. */
const scene = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  let paused = 0
  const pausable = Clocks.make({
    wall: () => clock.currentTimeMillisUnsafe() + paused,
    monotonic: () => clock.monotonicTimeNanosUnsafe() + BigInt(paused * 1e6),
    sleep: (duration) => clock.sleep(duration)
  })
  const held: Array<(text: string) => void> = []
  const server = yield* listen((_, socket) => void held.push((text) => socket.write(text)))
  let written = 0
  const connections = yield* Effect.provideService(connect({ attemptTimeout, pipelining }), Clock.Clock, pausable)
  const body = () => String(++written)
  const post = (count: number) =>
    Effect.forkChild(
      Effect.forEach(numbers(1, count), () => connections.post(server.address, "get", body), {
        concurrency: "unbounded"
      })
    )
  /** Waits until the node has all that the client writes without another reply. Gives the requests in flight. */
  const inFlight = Effect.map(
    until(() => held.length > 0 && server.requests.length === written),
    () => held.length
  )
  /** Answers so many requests in one write, and waits until the client has read that. */
  const answer = (count: number) =>
    Effect.suspend(() => {
      const before = connections.replyCount?.(server.address)
      held.splice(0, count)[0]?.(http("{}").repeat(count))
      return until(() => connections.replyCount?.(server.address) !== before)
    })
  /** The node takes `millis` for each of so many requests. Gives the requests in flight before the last reply. */
  const serve = Effect.fnUntraced(function* (count: number, millis: number) {
    let last = 0
    for (let i = 0; i < count; i++) {
      last = yield* inFlight
      yield* TestClock.adjust(millis)
      yield* answer(1)
    }
    return last
  })
  const pause = (millis: number) => {
    paused += millis
  }
  return { answer, inFlight, pause, post, serve }
})

/** A connection without requests, whose node has just taken most of an attempt's time for each. */
const narrowed = Effect.gen(function* () {
  const self = yield* scene
  const slow = yield* self.post(30)
  yield* self.serve(30, 800)
  yield* Fiber.join(slow)
  return self
})

describe("the requests in flight on a connection", () => {
  it.effect("stay few while the node is slow, also when each is sent by itself", () =>
    Effect.gen(function* () {
      const { post, serve } = yield* narrowed
      yield* post(1000)
      expect(yield* serve(20, 800)).toBe(1)
    })
  )

  it.effect("double with each round trip once the node is fast again", () =>
    Effect.gen(function* () {
      const { answer, inFlight, post } = yield* narrowed
      yield* post(2000)
      const widths: Array<number> = []
      for (let i = 0; i < 11; i++) {
        widths.push(yield* inFlight)
        yield* TestClock.adjust(3)
        yield* answer(widths[i]!)
      }
      expect([widths[0], widths.at(-1)]).toEqual([1, pipelining])
    })
  )

  for (const [seconds, expected] of [
    [2, 3],
    [9, pipelining]
  ] as const) {
    it.effect(`are ${expected} after ${seconds} seconds without any request`, () =>
      Effect.gen(function* () {
        const { inFlight, post } = yield* narrowed
        yield* TestClock.adjust(seconds * 1000)
        yield* post(1000)
        expect(yield* inFlight).toBe(expected)
      })
    )
  }

  for (const first of ["replies", "timers"]) {
    it.effect(`are not fewer after a pause of this process, if ${first} come first`, () =>
      Effect.gen(function* () {
        const { answer, inFlight, pause, post, serve } = yield* scene
        const two = yield* post(2)
        yield* serve(1, 1)
        pause(2000)
        if (first === "timers") yield* TestClock.adjust(100)
        yield* answer(1)
        yield* Fiber.join(two)
        yield* post(1000)
        expect(yield* inFlight).toBe(pipelining)
      })
    )
  }
})

it.effect("a pause of this process does not lengthen the attempts that begin after it", () =>
  Effect.gen(function* () {
    const { answer, inFlight, pause, post } = yield* scene
    yield* post(1)
    yield* inFlight
    pause(3_600_000)
    yield* answer(1)
    const unanswered = yield* post(1)
    yield* inFlight
    yield* TestClock.adjust(1.2 * attemptTimeout)
    expect((yield* Effect.flip(Fiber.join(unanswered))).reason).toBe("AttemptTimeout")
  })
)

it.effect("after one connection breaks early, another that has served more requests is still used", () =>
  Effect.gen(function* () {
    const server = yield* listen((request, socket) => {
      if (request.body === "break") socket.destroy()
      else echo(request, socket)
    })
    const connections = yield* connect({ connections: 2 })
    // The first connection gets every request that comes alone.
    for (const body of numbers(1, 10)) yield* all(connections, server, [body])
    while (!server.requests.some(({ connection }) => connection === 2)) yield* all(connections, server, ["a", "b"])
    const broken = yield* Effect.forkChild(all(connections, server, ["c", "break"]))
    expect(yield* Fiber.join(broken)).toEqual(["c", "Reset"])
    expect(yield* all(connections, server, ["next"])).toEqual(["next"])
  })
)
