import { expect, it } from "@effect/vitest"
import { Clock, Effect } from "effect"
import * as CircuitBreaker from "../../../src/core/backend/CircuitBreaker.ts"
import * as Clocks from "../../support/Clocks.ts"
import { pass } from "../../support/logged.ts"

/** A breaker with a timeout of 320 ms, in a process that `block` stops for so many milliseconds. */
const inBusyProcess = (servers: (block: (millis: number) => void) => CircuitBreaker.Servers<string>) =>
  Effect.gen(function* () {
    const clock = yield* Clock.Clock
    let blocked = 0
    const busyClock = Clocks.make({
      wall: () => clock.currentTimeMillisUnsafe(),
      monotonic: () => clock.monotonicTimeNanosUnsafe() + BigInt(blocked * 1e6),
      sleep: (duration) => clock.sleep(duration)
    })
    const block = (millis: number) => {
      blocked += millis
    }
    const breakers = CircuitBreaker.breakers(servers(block), (breaker) => breaker)
    return { block, breaker: (yield* Effect.provideService(breakers, Clock.Clock, busyClock))(320) }
  })

/** Whether a server that was silent still counts as such, if each probe waits and then blocks for so many milliseconds. */
const staysSilent = ({ blocks, waits }: { readonly waits: number; readonly blocks: number }) =>
  Effect.gen(function* () {
    const { breaker } = yield* inBusyProcess((block) => ({
      progress: () => 0,
      probe: () => Effect.map(Effect.sleep(waits), () => block(blocks))
    }))
    breaker.watch("server", () => {})
    yield* pass(320)
    expect(breaker.isSilent("server")).toBe(true)
    yield* pass(1000)
    return breaker.isSilent("server")
  }).pipe(Effect.scoped)

it.effect("a silence ends although the process is blocked for longer than the timeout during each probe", () =>
  Effect.map(staysSilent({ waits: 60, blocks: 640 }), (isSilent) => expect(isSilent).toBe(false))
)

it.effect("a silence lasts while the server answers later than the timeout", () =>
  Effect.map(staysSilent({ waits: 400, blocks: 0 }), (isSilent) => expect(isSilent).toBe(true))
)

/** Whether reads are shed if ever more of them come, and each is answered after four turns of the event loop. */
const sheds = ({ blocks, waits }: { readonly waits: number; readonly blocks: number }) =>
  Effect.gen(function* () {
    const turns: Array<ReadonlyArray<CircuitBreaker.Waiting>> = []
    const { block, breaker } = yield* inBusyProcess(() => ({ progress: () => turns.length, probe: () => Effect.void }))
    while (turns.length < 20) {
      if (breaker.isCongested("server")) return true
      turns.push(Array.from({ length: 10 * turns.length + 1 }, () => breaker.enqueue("server", () => {}, true)))
      block(blocks)
      yield* pass(waits)
      for (const waiting of turns.at(-4) ?? []) waiting.end(true)
    }
    return false
  }).pipe(Effect.scoped)

it.effect("a queue that grows while the process is short of CPU is no congestion", () =>
  Effect.map(sheds({ waits: 20, blocks: 180 }), (isCongested) => expect(isCongested).toBe(false))
)

it.effect("the same queue is one while the process waits for the server", () =>
  Effect.map(sheds({ waits: 200, blocks: 0 }), (isCongested) => expect(isCongested).toBe(true))
)

/** Whether a server is congested while `lengths` gives the length of its queue, and that of another server's. */
const isCongestedBy = (lengths: (turn: number) => readonly [own: number, other: number], emptiesEvery = Infinity) =>
  Effect.gen(function* () {
    let turn = 0
    const { breaker } = yield* inBusyProcess(() => ({ progress: () => turn, probe: () => Effect.void }))
    const queues = new Map<string, Array<CircuitBreaker.Waiting>>([
      ["own", []],
      ["other", []]
    ])
    for (; turn < 40; turn++) {
      for (const [at, [server, queue]] of [...queues].entries()) {
        const length = lengths(turn)[at]!
        const answers = turn % emptiesEvery === 0 ? queue.length : Math.max(queue.length - length, 0) + 1
        for (const waiting of queue.splice(0, answers)) waiting.end(true)
        while (queue.length < length) queue.push(breaker.enqueue(server, () => {}, true))
      }
      yield* pass(100)
      if (breaker.isCongested("own")) return true
    }
    return false
  }).pipe(Effect.scoped)

it.effect("a queue that grows is no congestion if its callers come from another server's", () =>
  Effect.gen(function* () {
    expect(yield* isCongestedBy((turn) => [10 + turn, 50 - turn])).toBe(false)
    expect(yield* isCongestedBy((turn) => [10 + turn, 10])).toBe(true)
  })
)

it.effect("a queue that grows is a congestion also if it is answered in convoys", () =>
  Effect.map(
    isCongestedBy((turn) => [10 + turn, 0], 5),
    (isCongested) => expect(isCongested).toBe(true)
  )
)
