import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as CircuitBreaker from "../../../src/core/backend/CircuitBreaker.js"
import * as Clocks from "../../support/Clocks.js"
import { pass } from "../../support/logged.js"

/** Whether a server that was silent still counts as such, if each probe waits and then blocks for so many milliseconds. */
const staysSilent = ({ blocks, waits }: { readonly waits: number; readonly blocks: number }) =>
  Effect.gen(function* () {
    const clock = yield* Effect.clock
    let blocked = 0
    const busyClock = Clocks.make({
      wall: () => clock.unsafeCurrentTimeMillis(),
      monotonic: () => clock.unsafeCurrentTimeNanos() + BigInt(blocked * 1e6),
      sleep: (duration) => clock.sleep(duration)
    })
    const probe = () =>
      Effect.map(Effect.sleep(waits), () => {
        blocked += blocks
      })
    const breakers = CircuitBreaker.breakers({ progress: (_: string) => 0, probe }, (breaker) => breaker)
    const breaker = (yield* Effect.withClock(breakers, busyClock))(320)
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
