/**
 * A test clock that behaves as in Effect 3: before it wakes a sleeping fiber, and before it reaches the requested time, it lets
 * all work finish that needs no time, including sockets. Effect 4's clock waits only for fibers that have slept.
 */
import * as timers from "node:timers/promises"
import * as Chunk from "effect/Chunk"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scheduler from "effect/Scheduler"
import type * as TestClock from "effect/testing/TestClock"
import * as Clocks from "./Clocks.ts"

export * from "effect/testing/TestClock"

interface Sleep {
  readonly end: number
  readonly wake: () => void
}

/** The most times that fibers may run in one turn. Otherwise a fiber that never waits would stop the clock. */
const patience = 1000

class Time {
  now = 0
  sleeps: ReadonlyArray<Sleep> = []
  /** The number of dispatchers with fibers that are ready to run. */
  private ready = 0

  /** Effect's own scheduler, which also counts the dispatchers that are ready. */
  readonly scheduler = new Scheduler.MixedScheduler("async", (run) => {
    this.ready++
    const immediate = setImmediate(() => {
      this.ready--
      run()
    })
    return () => {
      this.ready--
      clearImmediate(immediate)
    }
  })

  readonly sleep = (duration: Duration.Duration): Effect.Effect<void> =>
    Effect.callback((resume) => {
      const end = this.now + Duration.toMillis(duration)
      if (end <= this.now) return resume(Effect.void)
      const sleep = { end, wake: () => resume(Effect.void) }
      this.sleeps = [...this.sleeps, sleep].sort((a, b) => a.end - b.end)
      return Effect.sync(() => this.remove(sleep))
    })

  /** Moves the time, unless the caller is interrupted. */
  readonly move = (endOf: (now: number) => number): Effect.Effect<void> =>
    Effect.promise(async (signal) => {
      const end = endOf(this.now)
      await this.settle()
      for (let [next] = this.sleeps; next !== undefined && next.end <= end; [next] = this.sleeps) {
        if (signal.aborted) return
        this.now = next.end
        this.remove(next)
        next.wake()
        await this.settle()
      }
      if (!signal.aborted) this.now = end
    })

  private remove(sleep: Sleep): void {
    this.sleeps = this.sleeps.filter((other) => other !== sleep)
  }

  /** Takes three turns of the event loop, as in Effect 3. In each turn, fibers run until they wait. */
  private async settle(): Promise<void> {
    for (let turn = 0; turn < 3; turn++) {
      await timers.setTimeout(0)
      for (let left = patience; this.ready > 0 && left > 0; left--) await timers.setImmediate()
    }
  }
}

const CurrentTime = Context.Reference<Time>("test/Time", { defaultValue: () => new Time() })

/** The clock is frozen so that `GhostDBTest` leaves it as it is: it waits for fibers already. */
const make = (time: Time): TestClock.TestClock =>
  Object.freeze<TestClock.TestClock>({
    ...Clocks.make({
      wall: () => time.now,
      monotonic: () => BigInt(Math.floor(time.now * 1_000_000)),
      sleep: time.sleep
    }),
    adjust: (duration) => time.move((now) => now + Duration.toMillis(Duration.fromInputUnsafe(duration))),
    setTime: (timestamp) => time.move(() => timestamp),
    withLive: Effect.provideService(Clock.Clock, Clock.Clock.defaultValue())
  })

/** The clock, and the scheduler by which it sees the fibers of a test. */
export const layer = (): Layer.Layer<never> =>
  Layer.effectContext(
    Effect.sync(() => {
      const time = new Time()
      return Context.make(Clock.Clock, make(time)).pipe(
        Context.add(Scheduler.Scheduler, time.scheduler),
        Context.add(CurrentTime, time)
      )
    })
  )

/** The times at which sleeping fibers will wake. */
export const sleeps = (): Effect.Effect<Chunk.Chunk<number>> =>
  Effect.map(CurrentTime, (time) => Chunk.fromIterable(time.sleeps.map(({ end }) => end)))
