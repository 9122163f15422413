/** Polls one node for the keys that any client writes there. `server/node/RecentWrites.ts` is the node's side. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Line } from "../../core/backend/Backend.js"
import { parse } from "../../core/model/JsonCodec.js"
import * as Fibers from "../../core/runtime/Fibers.js"

/** For how long a reply is trusted, in milliseconds from when its request was sent. */
export const trustTime = 950

/** The least time between two requests, in milliseconds, so that a busy node reports many writes in one reply. */
const gap = 25

/** The pause, in milliseconds, before a node is asked again that is silent or cannot report its writes. */
const retryTime = 500

/**
 * The outcome of asking a node, or the notice board, for recent writes. `"Silent"` means that it gave no usable answer.
 */
export type Report =
  | {
      readonly _tag: "Told"
      /** The written keys, or `null` for all keys. */
      readonly keys: ReadonlyArray<string> | null
      /**
       * The time, in milliseconds of the monotonic clock, until which near caches may answer without a further report.
       */
      readonly until: number
      /** The nodes that do not know yet what a fallback node has written in their place. */
      readonly owed: ReadonlyArray<string>
    }
  | { readonly _tag: "Silent" }
  /** The node answers, but has no command that reports its writes. */
  | { readonly _tag: "Unable" }

/**
 * Asks a node for its writes in an endless loop, and passes each reply and each failure to `report`. `check` runs after
 * a failure, and lets the client find out whether the node is dead.
 */
export const listen = (
  line: Line,
  node: string,
  check: Effect.Effect<void>,
  report: (report: Report) => void
): Effect.Effect<never> =>
  Effect.gen(function* () {
    const clock = yield* Effect.clock
    const texts = Schema.Array(Schema.String)
    const isNews = Schema.is(
      Schema.Struct({ Next: Schema.String, More: Schema.Boolean, Owed: texts, Keys: Schema.NullOr(texts) })
    )
    let After: string | undefined
    let until = 0
    for (;;) {
      const sentAt = Fibers.now(clock)
      // The first request is a ping, because a raft server would write a command that it does not know to its log.
      const [command, body] = After === undefined ? ["ping", { Writes: null }] : ["writes", { After }]
      const reply = yield* Effect.option(line.post(node, command, JSON.stringify(body), sentAt + trustTime))
      const isAnswered = Option.isSome(reply) && reply.value.status === 200
      const news = isAnswered ? parse(reply.value.body) : undefined
      if (isNews(news)) {
        After = news.Next
        if (!news.More) until = line.isInProcess === true ? Infinity : sentAt + trustTime
        report({ _tag: "Told", keys: news.Keys, until, owed: news.Owed })
        const rest = news.More || line.isInProcess === true ? 0 : sentAt + gap - Fibers.now(clock)
        if (rest > 0) yield* Effect.sleep(rest)
        continue
      }
      After = undefined
      if (isAnswered && command === "ping") report({ _tag: "Unable" })
      else {
        report({ _tag: "Silent" })
        yield* line.release(node)
        yield* check
      }
      yield* Effect.sleep(retryTime)
    }
  })
