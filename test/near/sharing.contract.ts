/** How concurrent requests share the confirmations of a near cache, in front of any client with sockets. */
import { setImmediate } from "node:timers"
import { expect } from "@effect/vitest"
import { Effect } from "effect"
import { type GhostDBService, NearCache } from "effect-ghostdb"
import { inProcess } from "../support/clusters.ts"
import { until } from "../support/until.ts"
import { inFrontOf, price, prices } from "./client-channel.contract.ts"

/**
 * Begins 16 requests in one turn of the event loop. Each has a callback of its own, as in a server, so microtasks run
 * between them. Sockets would leave it to the system in which turn each arrives.
 */
const burst = <A, E>(request: Effect.Effect<A, E>) =>
  Effect.flatMap(Effect.context(), (runtime) => {
    const serve = () =>
      new Promise<A>((resolve) => setImmediate(() => resolve(Effect.runPromiseWith(runtime)(request))))
    return Effect.promise(() => Promise.all(Array.from({ length: 16 }, serve)))
  })

export const expectSharing = Effect.fnUntraced(function* (client: GhostDBService) {
  const { db, stats } = yield* inFrontOf(client)
  const request = inProcess(db)(NearCache.together(Effect.andThen(price, price)))
  const counted = <A, E>(effect: Effect.Effect<A, E>) =>
    Effect.map(Effect.all([stats, effect, stats]), ([before, result, after]) => ({
      confirmations: after.confirmations! - before.confirmations!,
      misses: after.misses - before.misses,
      result
    }))
  yield* inProcess(client)(prices.put("tea", 1))
  yield* until(Effect.map(counted(request), ({ misses }) => misses === 0))

  const fromMemory = { misses: 0, result: Array(16).fill(1) }
  // The first request counts as a lone caller, and does not wait for the others.
  expect(yield* counted(burst(request))).toEqual({ ...fromMemory, confirmations: 2 })
  expect(yield* counted(burst(request))).toEqual({ ...fromMemory, confirmations: 1 })
  yield* inProcess(client)(prices.put("tea", 2))
  expect(yield* burst(request)).toEqual(Array(16).fill(2))
})
