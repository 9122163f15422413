/** A server may lose a `flush` like any other write. No list of keys says what it removed, so it is run again. */
import * as Effect from "effect/Effect"
import * as Runtime from "effect/Runtime"
import * as Schedule from "effect/Schedule"
import * as ClientContext from "../../backend/ClientContext.js"
import type { NoMoreServers } from "../../model/GhostDBError.js"
import type { FlushResult } from "../../model/GhostDBService.js"
import { type CallEnvironment, now } from "../commands/Call.js"
import * as Flush from "../commands/Flush.js"
import { lossWindow } from "./LastWrites.js"

export interface LastFlush {
  /** Flushes until a deadline, and remembers that for as long as a server may lose it. */
  readonly flush: (deadline: number) => Effect.Effect<FlushResult, NoMoreServers>
  /** A server may have lost writes. */
  readonly doubt: () => void
}

export const make = Effect.fnUntraced(function* (
  env: CallEnvironment,
  context: ClientContext.ClientContext
): Effect.fn.Return<LastFlush> {
  const { connection, deadlines, lastWrites, settings } = env
  const flush = Flush.make(env)
  const runFork = Runtime.runFork(yield* Effect.runtime())
  let isRepeating = false
  let isRemembered = false
  let cancelTimer = () => {}

  // A server that is away cannot show what it has lost, so the flush is remembered until all answer.
  const remember = () => {
    isRemembered = true
    cancelTimer()
    cancelTimer = deadlines.add(now(env) + lossWindow, () => {
      const servers = [connection.name(), ...connection.masters()]
      if (servers.some((server) => connection.faultOf(server) !== undefined)) remember()
      else isRemembered = false
    })
  }

  /** Flushes until a server has confirmed that, with no loss in between. */
  const flushUntilDone = Effect.gen(function* () {
    const { doubts } = lastWrites
    // A scan that an earlier flush has left unfinished is of the data from before the loss.
    const anew = Flush.make(env)
    const attempt = Effect.suspend(() => Effect.orElseSucceed(anew(now(env) + settings.deadline), () => "ERR_FLUSH"))
    yield* Effect.repeat(attempt, { schedule: Schedule.spaced("1 second"), until: (result) => result === "FLUSHED" })
    isRepeating = lastWrites.doubts !== doubts
  }).pipe(Effect.repeat({ while: () => isRepeating }))

  // A repetition does not renew the timer: a client that may not ask for `INFO` takes each new connection for a
  // restart, and would flush for as long as its connections are short-lived.
  const repeat = () => {
    if (isRepeating) return
    isRepeating = true
    runFork(ClientContext.fork(context, flushUntilDone))
  }

  return {
    flush: Effect.fnUntraced(function* (deadline) {
      const { doubts } = lastWrites
      const result = yield* flush(deadline)
      if (result !== "FLUSHED") return result
      remember()
      // A server that was replaced during the flush may have lost the first part of it.
      if (lastWrites.doubts !== doubts) repeat()
      return result
    }),
    doubt: () => {
      if (isRemembered) repeat()
    }
  }
})
