/** Checks the keys whose last writes a server may have lost, and removes the entries that are older. */
import type * as Clock from "effect/Clock"
import type { Fault } from "../../model/GhostDBError.js"
import * as Fibers from "../../runtime/Fibers.js"
import { Retries, type RetryEnvironment } from "../commands/Retries.js"
import { isPassing } from "../connection/Faults.js"
import { type Content, contentOf, type LastWrites, nothing } from "./LastWrites.js"

interface Environment extends RetryEnvironment {
  readonly lastWrites: LastWrites
  readonly clock: Clock.Clock
}

/** So many keys are checked at a time, so that other commands go on meanwhile. */
const step = 200

/** The pause after the retries of a step have run out, in milliseconds. */
const pause = 1000

/** Removes the entry of a doubtful key unless it is what this client has left there. */
export const repair = (
  { clock, connection, lastWrites }: Environment,
  key: string,
  expected: Content,
  onEnd: (fault: Fault | undefined) => void
): void => {
  const { doubts } = lastWrites
  const settle = (content: Content) => {
    // After another failover, the reply came from the earlier server, and the key stays doubtful.
    if (lastWrites.doubts === doubts) lastWrites.settle(key, content, Fibers.now(clock))
    onEnd(undefined)
  }
  connection.get(key, (fault, reply) => {
    if (fault !== undefined) onEnd(fault)
    else if (typeof reply !== "string") settle(nothing)
    // A claim may have added white space to what was written.
    else if (contentOf(reply.trimEnd()) === expected || lastWrites.isSpared(key)) settle(expected)
    // Another command on the key may have settled it, and written since.
    else if (lastWrites.expected(key) === undefined) onEnd(undefined)
    else connection.send("unlink", [key], (fault) => (fault ? onEnd(fault) : settle(nothing)))
  })
}

/**
 * Makes a function that repairs all doubtful keys in the background. A command repairs its own key first, but other
 * processes do not know of these writes, and would read the old entries.
 */
export const make = (env: Environment): (() => void) => {
  const now = () => Fibers.now(env.clock)
  let isRunning = false
  const next = (retries = new Retries(env, now, now())) => {
    const keys = env.lastWrites.some(step)
    isRunning = keys.length > 0
    let open = keys.length
    let failure: Fault | undefined
    const onEnd = (fault: Fault | undefined) => {
      // A failure that may pass decides, so that a key which is refused for good delays no other.
      if (fault !== undefined && (failure === undefined || isPassing(fault))) failure = fault
      if (--open > 0) return
      if (failure === undefined) return next()
      retries.after(
        failure,
        () => next(retries),
        () => env.deadlines.add(now() + pause, () => next())
      )
    }
    for (const key of keys) repair(env, key, env.lastWrites.expected(key) ?? nothing, onEnd)
  }
  return () => {
    if (!isRunning) next()
  }
}
