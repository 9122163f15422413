/**
 * Wraps Effect's `Clock` for a load (a computation of a cached value). It counts the load's reads of the time, since
 * such a result may change without a write. Logs and spans use the `Unsafe` methods, which do not count.
 *
 * `Waits.ts` suspects each wait of a load, other than for SQL, of bringing an input that the cache cannot see, such as
 * a `fetch`. The wrapper excuses sleeps from that check.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as References from "effect/References"
import { shortLived } from "../../core/runtime/shortLived.ts"
import type { Recording } from "./Recording.ts"
import * as Waits from "./Waits.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/** Each fiber's last read of the clock, until it takes on another context. */
const lastReads = new WeakMap<AnyFiber, { time: unknown }>()

/**
 * Takes the clock read of `Effect.withLogSpan` out of the count, since no result depends on it. That function reads the
 * clock, and then gives its fiber a context with one more log span, which has that very time. So the fiber's
 * `setContext` is patched to look for such a span. The caller stores each read's time in the returned object.
 */
const watchLogSpans = (fiber: AnyFiber, recording: Recording) => {
  const last: { time: unknown } = { time: undefined }
  const { setContext } = fiber
  // `shortLived` returns its argument. It only keeps V8 from allocating the closure in the old generation.
  fiber.setContext = shortLived((context) => {
    if (last.time !== undefined) {
      const [added, ...outer] = Context.get(context, References.CurrentLogSpans)
      const before = fiber.getRef(References.CurrentLogSpans)
      if (added?.[1] === last.time && outer.length === before.length) recording.clockReads--
      last.time = undefined
    }
    setContext.call(fiber, context)
  })
  return last
}

const counted = <A>(read: Effect.Effect<A>): Effect.Effect<A> =>
  Effect.withFiber((fiber) => {
    const recording = Waits.recordingOf(fiber)
    if (recording === undefined) return read
    recording.clockReads++
    return Effect.map(read, (time) => {
      lastReads.getOrInsertComputed(fiber, () => watchLogSpans(fiber, recording)).time = time
      return time
    })
  })

/** The wrapper of each clock. A wrapper maps to itself, so that a nested load does not wrap it again. */
const clocks = new WeakMap<Clock.Clock, Clock.Clock>()

/** Wraps a clock. The wrapper inherits all other members, such as those of a test's clock. */
const around = (clock: Clock.Clock): Clock.Clock => {
  const members: Clock.Clock = {
    currentTimeMillis: counted(Effect.suspend(() => clock.currentTimeMillis)),
    currentTimeNanos: counted(Effect.suspend(() => clock.currentTimeNanos)),
    monotonicTimeNanos: Effect.suspend(() => clock.monotonicTimeNanos),
    currentTimeMillisUnsafe: () => clock.currentTimeMillisUnsafe(),
    currentTimeNanosUnsafe: () => clock.currentTimeNanosUnsafe(),
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe(),
    // `true` excuses only the sleep itself. A promise that the load awaits meanwhile stays suspect, whereas during an
    // SQL statement it would pass for the wait for that statement.
    sleep: (duration) => Waits.excused(clock.sleep(duration), true)
  }
  const own: Clock.Clock = Object.create(clock, Object.getOwnPropertyDescriptors(members))
  clocks.set(own, own)
  return own
}

export const instrumented = <R>(context: Context.Context<R>): Context.Context<R> =>
  Context.add(context, Clock.Clock, clocks.getOrInsertComputed(Context.get(context, Clock.Clock), around))
