/** How promises are followed to the audited loads that have made them. */
// @ts-nocheck: The load has only the member that a tracker uses.
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as EnclosingLoads from "../../../src/cache/tags/EnclosingLoads.ts"
import * as Callers from "../../../src/tables/driver/Callers.ts"
import * as Trackers from "../../../src/tables/driver/Trackers.ts"
import { turns } from "../stoppedTime.ts"

it.live("without async hooks, a load is not blamed for a query that its fiber has started before it", () =>
  Effect.gen(function* () {
    const [tracker, load] = [Trackers.byStorage(), { isRunning: true }]
    const query = () => turns().then(tracker.loads)
    tracker.begin([])
    yield* Effect.addFinalizer(() => Effect.sync(tracker.stop))
    const earlier = query()
    const inLoad = Effect.promise(() => {
      tracker.begin([load])
      return Promise.all([earlier, query()])
    })
    expect(yield* EnclosingLoads.within([load], inLoad)).toEqual([[], [load]])
  })
)

it.live("a load's queries are still followed after another audited load has ended", () =>
  Effect.gen(function* () {
    const load = { isRunning: true }
    const query = Effect.promise(() => turns().then(Callers.loads))
    Callers.enable()
    const body = Effect.andThen(Callers.observe(Effect.void, Effect.void), query)
    expect(yield* EnclosingLoads.within([load], Callers.observe(body, Effect.void))).toEqual([load])
  })
)
