/** Waits for a source of nodes that is not there yet: what writes or serves it may start after the program. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import type { NodesFileError } from "../../core/model/GhostDBError.ts"
import { tooLarge } from "./SizeLimit.ts"
import { monotonicMillis, type Watched } from "./WatchedSource.ts"

/** How the first reading of a source is repeated. Times are in milliseconds. */
export interface Patience {
  /** For how long the reading is retried at short intervals; 0 for a single reading. */
  readonly waitFor: number
  /**
   * If this is set, the client starts without nodes when the first reading finds no source or takes longer than
   * `startAfter`. Reading goes on until it succeeds, and once `waitFor` has passed, `every` is the pause between two
   * readings.
   */
  readonly withoutNodes?: { readonly startAfter: number; readonly every: number } | undefined
}

/** The first pause between two readings; each later pause is 1.5 times the one before, up to `longest`. */
const shortest = 100

const longest = 1000

/** Whether waiting may fix the error. That holds for a missing source, but not for an invalid line or a huge file. */
const isAbsent = ({ line, reason }: NodesFileError): boolean => line === undefined && reason !== tooLarge

/**
 * Reads a source of nodes again and again until it can be used. Each new reason to wait is logged, and `name` names the
 * source in the log.
 */
export const awaited = Effect.fnUntraced(function* (
  name: string,
  source: Effect.Effect<Watched, NodesFileError>,
  { waitFor, withoutNodes }: Patience
): Effect.fn.Return<Watched, NodesFileError> {
  const end = (yield* monotonicMillis) + waitFor
  let explained = ""
  const explain = (message: string, then: string) =>
    Effect.suspend(() => {
      if (message === explained) return Effect.void
      explained = message
      return Effect.logWarning(`${message}; ${then}`)
    })

  if (withoutNodes === undefined) {
    for (let pause = shortest; ; pause = Math.min(pause * 1.5, longest)) {
      const reading = yield* Effect.result(source)
      if (Result.isSuccess(reading)) return reading.success
      const left = end - (yield* monotonicMillis)
      if (left <= 0 || !isAbsent(reading.failure)) return yield* Effect.fail(reading.failure)
      yield* explain(reading.failure.message, `trying again for ${Math.ceil(left / 1000)} s`)
      yield* Effect.sleep(Math.min(pause, left))
    }
  }

  const without = "until the nodes are there, commands answer as in an outage"
  const first = yield* Effect.timeoutOption(Effect.result(source), withoutNodes.startAfter)
  if (Option.isSome(first)) {
    if (Result.isSuccess(first.value)) return first.value.success
    if (!isAbsent(first.value.failure)) return yield* Effect.fail(first.value.failure)
    yield* explain(first.value.failure.message, without)
  } else yield* explain(`${name}: no answer yet`, without)
  const later = Effect.gen(function* () {
    for (let pause = shortest; ; pause = Math.min(pause * 1.5, longest)) {
      yield* Effect.sleep((yield* monotonicMillis) < end ? pause : withoutNodes.every)
      const reading = yield* Effect.result(source)
      if (Result.isSuccess(reading)) return reading.success
      yield* explain(reading.failure.message, without)
    }
  })
  return {
    nodes: [],
    changes: Stream.unwrap(Effect.map(later, ({ changes, nodes }) => Stream.concat(Stream.succeed(nodes), changes)))
  }
})
