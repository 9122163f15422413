/**
 * In a failover or a restart, Redis may lose its last writes. If a `flush` is among them, old entries come back. No
 * list of keys says what the flush removed, so it is run again: only on the server that may have lost it, a few times
 * at most, and with a line in the log. `server.recordFlush` puts a flush into `server.writes.flush` for as long as the
 * server may still lose it.
 *
 * The repetition does not remove tag versions, the small entries against which tagged entries are checked. An old
 * version that has come back does no harm, since the entries that it was made for are gone from all servers. Values
 * that stores keep only in their processes' memory record no versions. They all end when one marker key is removed,
 * so the repetition does remove that key.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import { markerFor } from "../consistency/LocalMarker.ts"
import { maxAttempts, type Warn } from "../consistency/Repairs.ts"
import type { Server } from "../servers/Server.ts"
import { removeEntriesOn } from "./Flush.ts"
import type { Scanned } from "./PrefixScans.ts"
import type { CallEnvironment } from "./RedisCall.ts"
import { askWithDeadline } from "./ServerCall.ts"

/** A server may lose a repeated flush too, but one that keeps restarting is emptied at most this many times. */
const maxRepetitions = 3

const repeated = "GhostDB: Redis may have lost a flush, so this server's entries are removed again"
const givenUp =
  "GhostDB: Redis may have lost a flush, which could not be repeated: old values may be back, so flush again"

/**
 * Makes the handler for a server that may have lost writes. If a flush was among them, it repeats the flush on
 * `successors`, the servers that now hold that server's keys.
 */
export const make = Effect.fnUntraced(function* (
  env: CallEnvironment,
  context: ClientContext.ClientContext,
  warn: Warn
): Effect.fn.Return<(server: Server, successors: ReadonlyArray<Server>) => void> {
  const runFork = Effect.runForkWith(yield* Effect.context())
  /**
   * The servers on which a flush is being repeated, each with the number of that repetition. The number is kept here
   * too, because the scan may outlast `server.writes.flush`.
   */
  const running = new Map<Server, number>()
  const repetitionsOn = (server: Server) => server.writes.flush?.repetitions ?? running.get(server)

  const repeat = Effect.fnUntraced(function* (server: Server) {
    const removeMarkers = ({ keys }: Scanned) => {
      // `markerFor` gives the marker key that has the same prefix as `key`, so only a marker equals its result.
      const markers = [...keys].filter((key) => key === markerFor(key, env.servers))
      return markers.length === 0 ? Effect.void : askWithDeadline(env, server, [["unlink", ...markers]])
    }
    for (let attempts = 1; env.servers.masters.includes(server); attempts++) {
      const result = yield* Effect.result(Effect.tap(removeEntriesOn(env, server), removeMarkers))
      // The flush is recorded again at its end, since the server may lose the last removals of a long scan.
      if (Result.isSuccess(result)) return server.recordFlush(repetitionsOn(server) ?? 0)
      if (attempts === maxAttempts) return warn(givenUp, { ...result.failure.failures[0], node: server.name })
      yield* Effect.sleep("1 second")
    }
  })

  return (server, successors) => {
    const repetitions = repetitionsOn(server)
    if (repetitions === undefined) return
    for (const successor of successors) {
      if (repetitions === maxRepetitions) {
        successor.writes.flush = undefined
        warn(givenUp, { node: successor.name })
        continue
      }
      successor.recordFlush(repetitions + 1)
      warn(repeated, { node: successor.name })
      const isRunning = running.has(successor)
      running.set(successor, repetitions + 1)
      if (isRunning) continue
      const ended = Effect.sync(() => running.delete(successor))
      runFork(ClientContext.fork(context, Effect.ensuring(repeat(successor), ended)))
    }
  }
})
