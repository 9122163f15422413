/**
 * Lets the server count for a rate limit. Where a server could not count before, clients have kept the count in
 * ordinary entries (`RateCounts`). The server reports such a count as `isForeign`, and then takes over its latest
 * version.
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
  const sender = newSender()
  const retriedFor = Math.min(Math.ceil(deadline), 3_600_000)
  let serial = 0

  const takeOver = Effect.fnUntraced(function* (key: string, request: CountRequest, serverTime: number) {
    const clockOffset = serverTime - (yield* Clock.currentTimeMillis)
    const version = yield* latest(key)
    // A count that no server has ever kept has its times by the clients' clocks, so they are shifted to the server's.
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
    return Effect.flatMap(counter(headOf(key, 1), request), (reply) =>
      reply?.isForeign === true ? takeOver(key, request, reply.now) : Effect.succeed(reply)
    )
  }
}
