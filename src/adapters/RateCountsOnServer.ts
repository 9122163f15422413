/**
 * Lets the cache server count a rate limiter's calls. A `Take` is one call, which asks for some tokens, and `counter`
 * sends the server's command. On a server that cannot count, clients keep the count by themselves in ordinary entries
 * (`RateCounts`), as a chain of **versions**: each change stores the new count under the next number. A server that
 * finds a count which clients have kept counts nothing, and replies `isForeign`. The request is then sent again with
 * the chain's latest version (`inherited`), so that the tokens which were already taken still count.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { KeyError, NoMoreServers } from "../core/model/GhostDBError.ts"
import { newSender } from "../core/model/IdempotencyKey.ts"
import { type Found, shifted, type Take } from "../core/model/RateCount.ts"
import { type Counter, type CountRequest, onServer } from "../core/model/RateLimitProtocol.ts"
import { headOf, type RateCounts } from "./RateCounts.ts"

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
    // A count has times, such as the end of its window. They are by the server's clock if the chain began with a
    // server's count, which `first` then says. Otherwise they are by the clients' clocks, and are shifted.
    const inherited = version && {
      id: version.id,
      first: version.first,
      number: version.number,
      count: version.first === onServer ? version.count : shifted(version.count, clockOffset)
    }
    const reply = yield* counter(headOf(key, 1), { ...request, inherited })
    // The server refuses again if no version was found to send. That is treated as a server that cannot count.
    return reply?.isForeign === true ? undefined : reply
  })

  return (key: string, takes: ReadonlyArray<Take>): Effect.Effect<Found | undefined, NoMoreServers | KeyError> => {
    const request = { sender, serial: ++serial, retriedFor, takes }
    // Clients put their latest version into two entries in turn, the heads. The server keeps its count in the head for
    // odd numbers, so that server and clients find each other's counts.
    return Effect.flatMap(counter(headOf(key, 1), request), (reply) =>
      reply?.isForeign === true ? takeOver(key, request, reply.now) : Effect.succeed(reply)
    )
  }
}
