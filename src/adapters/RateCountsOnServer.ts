/**
 * Lets the server count a rate limiter's calls (`takes`). On a server that cannot count, clients keep the count by
 * themselves, as a chain of numbered versions in ordinary entries (`RateCounts`). A server that finds a count which
 * clients have kept counts nothing, and replies `isForeign`. The request is then sent again with the chain's latest
 * version, from which the server goes on.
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
    // `first` is `onServer` if the chain stems from a server's count. Any other chain has its times by the clients'
    // clocks, so they are shifted to the server's.
    const inherited = version && {
      id: version.id,
      first: version.first,
      number: version.number,
      count: version.first === onServer ? version.count : shifted(version.count, clockOffset)
    }
    const reply = yield* counter(headOf(key, 1), { ...request, inherited })
    return reply?.isForeign === true ? undefined : reply
  })

  return (key: string, takes: ReadonlyArray<Take>): Effect.Effect<Found | undefined, NoMoreServers | KeyError> => {
    const request = { sender, serial: ++serial, retriedFor, takes }
    // The server keeps its count in the entry where clients put their odd-numbered versions, so each finds the other's.
    return Effect.flatMap(counter(headOf(key, 1), request), (reply) =>
      reply?.isForeign === true ? takeOver(key, request, reply.now) : Effect.succeed(reply)
    )
  }
}
