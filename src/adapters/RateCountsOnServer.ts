/**
 * Lets the cache server count a rate limiter's calls. A `Take` is one call, which asks for some tokens, and `counter`
 * sends the server's command.
 *
 * Clients that cannot use that command keep the count by themselves (`RateCounts.ts`), as numbered **versions** in
 * ordinary entries. The server takes such a count over, so that the tokens which were taken still count:
 *
 * 1. Clients have counted up to version 8. They store odd and even versions under two keys, so one of those has 7.
 * 2. The server uses that same key, but writes only even numbers. So it counts nothing, and replies `isForeign`.
 * 3. This client reads the latest version, 8, and sends the request again with that as `inherited`.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { KeyError, NoMoreServers } from "../core/model/GhostDBError.ts"
import { newSender } from "../core/model/IdempotencyKey.ts"
import { type Found, shifted, type Take } from "../core/model/RateCount.ts"
import { type Counter, type CountRequest, onServer } from "../core/model/RateLimitProtocol.ts"
import { headOf, type RateCounts } from "./RateCounts.ts"

/** Where the server keeps its count: under the key of the clients' odd versions, so that each finds the other's. */
const serverKeyOf = (key: string) => headOf(key, 1)

/**
 * Returns a function that has the server count calls on a key, and gives undefined if the key's server cannot count.
 * Calls of that function for the same key must not overlap. `deadline` is how long a command takes at most, in
 * milliseconds.
 */
export const make = (counter: Counter, { latest }: RateCounts, deadline: number) => {
  // The server recognizes a retry by `sender` and `serial` for `retriedFor` milliseconds, and does not count it again.
  const sender = newSender()
  const retriedFor = Math.min(Math.ceil(deadline), 3_600_000)
  let serial = 0

  const takeOver = Effect.fnUntraced(function* (key: string, request: CountRequest, serverTime: number) {
    const clockOffset = serverTime - (yield* Clock.currentTimeMillis)
    const version = yield* latest(key)
    // A count has times, such as the end of its window. They are by the clients' clocks, and must be shifted, unless
    // the clients have gone on from a server's count. `first` names the version that they began with.
    const hasServerTimes = version?.first === onServer
    const inherited = version && {
      id: version.id,
      first: version.first,
      number: version.number,
      count: hasServerTimes ? version.count : shifted(version.count, clockOffset)
    }
    const reply = yield* counter(serverKeyOf(key), { ...request, inherited })
    // The server refuses again if no version was found to send. That is treated as a server that cannot count.
    return reply?.isForeign === true ? undefined : reply
  })

  return (key: string, takes: ReadonlyArray<Take>): Effect.Effect<Found | undefined, NoMoreServers | KeyError> => {
    const request = { sender, serial: ++serial, retriedFor, takes }
    return Effect.flatMap(counter(serverKeyOf(key), request), (reply) =>
      reply?.isForeign === true ? takeOver(key, request, reply.now) : Effect.succeed(reply)
    )
  }
}
