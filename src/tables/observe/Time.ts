/**
 * Wraps Effect's `Clock` for a load (a computation of a cached value). It counts the load's reads of the time, since
 * such a result may change without a write, and tells `Waits.ts`, which looks for inputs that the cache cannot see,
 * that a sleep is no such input. Logs and spans use the `Unsafe` methods, which do not count.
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

/** `Effect.withLogSpan` reads the clock, and then adds a span with that time to its fiber. That read is uncounted. */
const watchLogSpans = (fiber: AnyFiber, recording: Recording) => {
  const last: { time: unknown } = { time: undefined }
  const { setContext } = fiber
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
    // A sleep is no hidden input. But unlike a statement, it explains no promise that the load awaits meanwhile
    // (`true`).
    sleep: (duration) => Waits.excused(clock.sleep(duration), true)
  }
  const own: Clock.Clock = Object.create(clock, Object.getOwnPropertyDescriptors(members))
  clocks.set(own, own)
  return own
}

export const instrumented = <R>(context: Context.Context<R>): Context.Context<R> =>
  Context.add(context, Clock.Clock, clocks.getOrInsertComputed(Context.get(context, Clock.Clock), around))
