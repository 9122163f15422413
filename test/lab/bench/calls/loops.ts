/** The loops that keep a number of calls in flight, for libraries with promises and for those with effects. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"

/** Makes the calls that `next` gives until it gives none, so many at a time, and passes on each result. */
export type Caller<Call> = (
  inFlight: number,
  next: () => Call | undefined,
  onResult: (result: unknown) => void
) => Promise<unknown>

export const withPromises =
  <Call>(call: (call: Call) => Promise<unknown>): Caller<Call> =>
  (inFlight, next, onResult) => {
    const worker = async () => {
      for (let one = next(); one !== undefined; one = next()) onResult(await call(one))
    }
    return Promise.all(Array.from({ length: inFlight }, worker))
  }

/** The calls are made inside fibers, as in a program that is written with Effect. */
export const withRuntime =
  <Call, R, E>(
    runtime: ManagedRuntime.ManagedRuntime<R, E>,
    call: (call: Call) => Effect.Effect<unknown, unknown, R>
  ): Caller<Call> =>
  (inFlight, next, onResult) => {
    const worker = () => {
      let one = next()
      return Effect.whileLoop({
        while: () => one !== undefined,
        body: () => call(one!),
        step: (result) => {
          onResult(result)
          one = next()
        }
      })
    }
    const workers = Array.from({ length: inFlight }, () => Effect.suspend(worker))
    return runtime.runPromise(Effect.all(workers, { concurrency: "unbounded", discard: true }))
  }

/** {@link withRuntime} on a layer. */
export const withEffect = async <Call, R>(
  layer: Layer.Layer<R>,
  make: Effect.Effect<(call: Call) => Effect.Effect<unknown, unknown, R>, unknown, R>
): Promise<Caller<Call>> => {
  const runtime = ManagedRuntime.make(layer)
  return withRuntime(runtime, await runtime.runPromise(make))
}
