/** Waits for a source of nodes that is not there yet: what writes or serves it may start after the program. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import type { NodesFileError } from "../../core/model/GhostDBError.ts"
import { tooLarge } from "./SizeLimit.ts"
import { monotonicMillis, type Watched } from "./WatchedSource.ts"

/** How the first reading of a source is repeated. Times are in milliseconds. */
export interface WaitOptions {
  /** For how long the reading is retried at short intervals; 0 for a single reading. */
  readonly waitFor: number
  /**
   * If this is set, the client starts without nodes when the first reading finds no source or takes longer than
   * `startAfter`. Reading goes on until it succeeds, and once `waitFor` has passed, `every` is the pause between two
   * readings.
   */
  readonly withoutNodes?: { readonly startAfter: number; readonly every: number } | undefined
}

const firstPause = 100

const maxPause = 1000

/** Whether waiting may fix the error. That holds for a missing source, but not for an invalid line or a huge file. */
const isAbsent = ({ line, reason }: NodesFileError): boolean => line === undefined && reason !== tooLarge

/** Reads a source of nodes again and again until it can be used. Each new reason to wait is logged. */
export const awaited = Effect.fnUntraced(function* (
  name: string,
  source: Effect.Effect<Watched, NodesFileError>,
  { waitFor, withoutNodes }: WaitOptions
): Effect.fn.Return<Watched, NodesFileError> {
  const end = (yield* monotonicMillis) + waitFor
  let lastWarning = ""
  const warnOnce = (message: string, then: string) =>
    Effect.suspend(() => {
      if (message === lastWarning) return Effect.void
      lastWarning = message
      return Effect.logWarning(`${message}; ${then}`)
    })

  if (withoutNodes === undefined) {
    for (let pause = firstPause; ; pause = Math.min(pause * 1.5, maxPause)) {
      const reading = yield* Effect.result(source)
      if (Result.isSuccess(reading)) return reading.success
      const left = end - (yield* monotonicMillis)
      if (left <= 0 || !isAbsent(reading.failure)) return yield* Effect.fail(reading.failure)
      yield* warnOnce(reading.failure.message, `trying again for ${Math.ceil(left / 1000)} s`)
      yield* Effect.sleep(Math.min(pause, left))
    }
  }

  const outageNotice = "until the nodes are there, commands answer as in an outage"
  const first = yield* Effect.timeoutOption(Effect.result(source), withoutNodes.startAfter)
  if (Option.isSome(first)) {
    if (Result.isSuccess(first.value)) return first.value.success
    if (!isAbsent(first.value.failure)) return yield* Effect.fail(first.value.failure)
    yield* warnOnce(first.value.failure.message, outageNotice)
  } else yield* warnOnce(`${name}: no answer yet`, outageNotice)
  const later = Effect.gen(function* () {
    for (let pause = firstPause; ; pause = Math.min(pause * 1.5, maxPause)) {
      yield* Effect.sleep((yield* monotonicMillis) < end ? pause : withoutNodes.every)
      const reading = yield* Effect.result(source)
      if (Result.isSuccess(reading)) return reading.success
      yield* warnOnce(reading.failure.message, outageNotice)
    }
  })
  return {
    nodes: [],
    changes: Stream.unwrap(Effect.map(later, ({ changes, nodes }) => Stream.concat(Stream.succeed(nodes), changes)))
  }
})
