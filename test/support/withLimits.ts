import { Effect } from "effect"
import { limits } from "../../src/pgcache/read/Habits.ts"

/** Changes the limits of `PgCache`'s shared loads until the scope closes. */
export const withLimits = (changed: Partial<typeof limits>) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const usual = { ...limits }
      Object.assign(limits, changed)
      return usual
    }),
    (usual) => Effect.sync(() => Object.assign(limits, usual))
  )
