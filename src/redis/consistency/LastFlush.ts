/** A server may lose a `flush` like any other write. No list of keys says what it removed, so it is run again. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import type { NoMoreServers } from "../../model/GhostDBError.js"
import type { FlushResult } from "../../model/GhostDBService.js"
import * as Fibers from "../../runtime/Fibers.js"
import { type CallEnvironment, now } from "../commands/Call.js"
import * as Flush from "../commands/Flush.js"
import { duration } from "./LastWrites.js"

export interface LastFlush {
  /** Flushes until a deadline, and remembers that for as long as a server may lose it. */
  readonly flush: (deadline: number) => Effect.Effect<FlushResult, NoMoreServers>
  /** A server may have lost writes. */
  readonly doubt: () => void
}

export const make = Effect.fnUntraced(function* (
  env: CallEnvironment
): Effect.fn.Return<LastFlush, never, Scope.Scope> {
  const { connection, deadlines, settings } = env
  const flush = Flush.make(env)
  const isDoubtful = yield* Effect.makeLatch()
  /** While the flush is remembered, this cancels the timer that forgets it. */
  let cancel: (() => void) | undefined

  // A server that is away cannot show what it has lost, so the flush is remembered until all answer.
  const remember = () => {
    cancel?.()
    cancel = deadlines.add(now(env) + duration, () => {
      const servers = [connection.name(), ...connection.masters()]
      if (servers.some((server) => connection.faultOf(server) !== undefined)) remember()
      else cancel = undefined
    })
  }

  // The repetition is not remembered itself. A user who may not ask for `INFO` doubts each new connection, and would
  // otherwise flush for as long as connections are short-lived.
  const again = Effect.suspend(() => flush(now(env) + settings.deadline)).pipe(
    Effect.orElseSucceed((): FlushResult => "ERR_FLUSH"),
    Effect.repeat({ schedule: Schedule.spaced("1 second"), until: (result) => result === "FLUSHED" })
  )
  yield* Fibers.forkScoped(Effect.forever(Effect.all([Fibers.stay(isDoubtful.await), isDoubtful.close, again])))

  return {
    flush: (deadline) =>
      Effect.tap(flush(deadline), (result) => Effect.sync(() => (result === "FLUSHED" ? remember() : undefined))),
    doubt: () => {
      if (cancel !== undefined) isDoubtful.unsafeOpen()
    }
  }
})
