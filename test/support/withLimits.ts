import { Effect } from "effect"
import * as Patience from "../../src/pgcache/log/Patience.ts"
import * as LoadTiming from "../../src/pgcache/read/LoadTiming.ts"
import * as Planner from "../../src/tables/derive/Planner.ts"

/** Changes some limits until the scope closes. */
export const changing = <Limits extends object>(limits: Limits, changed: Partial<Limits>) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const usual = { ...limits }
      Object.assign(limits, changed)
      return usual
    }),
    (usual) => Effect.sync(() => Object.assign(limits, usual))
  )

/** Changes the limits of `PgCache`'s shared loads until the scope closes. */
export const withLimits = (changed: Partial<typeof LoadTiming.limits>) => changing(LoadTiming.limits, changed)

/** Lets a connection of its layers count as silent after so many milliseconds, until the scope closes. */
export const withSilence = (silence: number) => changing(Patience.limits, { silence })

/** Changes the limits of planning until the scope closes. */
export const withPlanning = (changed: Partial<typeof Planner.limits>) => changing(Planner.limits, changed)
