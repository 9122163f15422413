/** Holds the latest state of something in a `Ref`, for readers that need no history. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Ref from "effect/Ref"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Later from "./Later.ts"

/**
 * Like a `SubscriptionRef`, but the state can be read without an Effect, an update needs no lock, a slow consumer
 * causes no backlog, and the streams end with the scope.
 */
export interface Latest<S extends object> {
  /** The value of the `Ref`, read synchronously, which saves the hot path a step of its fiber. */
  readonly current: S
  readonly get: Effect.Effect<S>
  /** The current state, then each new state until the scope closes. A slow consumer gets only the latest. */
  readonly changes: Stream.Stream<S>
  /** Calls `listener` with each new state and the one before, synchronously in the update, until the scope closes. */
  readonly onChange: (listener: (state: S, before: S) => void) => void
  /** Waits for a state that satisfies the predicate; never ends after the scope has closed. */
  readonly until: (predicate: (state: S) => boolean) => Effect.Effect<void>
  /** Changes the state atomically, given the time in milliseconds. If `f` returns the same object, nothing changes. */
  readonly update: (f: (state: S, now: number) => S) => Effect.Effect<{ readonly before: S; readonly after: S }>
}

export interface LatestOptions<S> {
  /** Called with each change before others see it. The effect that it returns runs as the update's last step. */
  readonly onUpdate?: (before: S, after: S) => Effect.Effect<void>
  /** Computes the final state, when the scope closes, from the last one. */
  readonly whenClosed?: (last: S) => S
}

export const make = Effect.fnUntraced(function* <S extends object>(
  initial: S,
  { onUpdate = () => Effect.void, whenClosed = (last) => last }: LatestOptions<S> = {}
): Effect.fn.Return<Latest<S>, never, Scope.Scope> {
  const ref = yield* Ref.make(initial)
  let closed = false
  /** Opens when the current state is replaced. */
  let replaced = Latch.makeUnsafe()
  const listeners = new Set<() => void>()
  const publish = (state: S) => {
    // The `Ref` is set within this step, so that no fiber sees a state before the listeners have seen it.
    Effect.runSync(Ref.set(ref, state))
    const before = replaced
    replaced = Latch.makeUnsafe()
    Later.open(before)
    for (const listener of listeners) listener()
  }
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      closed = true
      listeners.clear()
      publish(whenClosed(latest.current))
    })
  )
  const latest: Latest<S> = {
    get current() {
      return Ref.getUnsafe(ref)
    },
    get: Ref.get(ref),
    // This stream has no scope, since `Stream.unwrapScoped` adds 7 KB of queues and channels to every bundle.
    changes: Stream.suspend(() => {
      let nextChange = Effect.void
      const next = Effect.map(
        Effect.suspend(() => nextChange),
        () => {
          nextChange = replaced.await
          return closed ? undefined : latest.current
        }
      )
      return Stream.takeWhile(Stream.fromEffectRepeat(next), (state) => state !== undefined)
    }),
    onChange: (listener) => {
      let seen = latest.current
      listeners.add(() => {
        const before = seen
        seen = latest.current
        listener(seen, before)
      })
    },
    until: (predicate) =>
      Effect.callback<void>((resume) => {
        if (closed) return
        if (predicate(latest.current)) return resume(Effect.void)
        const listener = () => {
          if (!predicate(latest.current)) return
          listeners.delete(listener)
          resume(Effect.void)
        }
        listeners.add(listener)
        return Effect.sync(() => listeners.delete(listener))
      }),
    update: (f) =>
      Effect.flatMap(Clock.currentTimeMillis, (now) => {
        const before = latest.current
        const after = f(before, now)
        if (after === before) return Effect.succeed({ before, after })
        const lastStep = onUpdate(before, after)
        publish(after)
        return Effect.as(lastStep, { before, after })
      }).pipe(Effect.uninterruptible)
  }
  return latest
})
