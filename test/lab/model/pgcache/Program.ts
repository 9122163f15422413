/** The setting of a run, which comes from a seed. The steps of its readers and writers are drawn as they go. */
import * as Random from "../../simulation/Random.ts"

export const orgs = [1, 2, 3, 4]
export const writers = [0, 1, 2]

/** The number of each writer's transactions. The run ends after the last. */
export const turns = 16

/** The limits of the log. A run exceeds each of them. */
export const lowLimits = { notes: 40, bytes: 3000, period: 60 }

/** The limits of shared loads. Most known misses go ahead. */
export const loadLimits = ({ hasHungLoads }: Pick<Program, "hasHungLoads">) => ({
  leastPatience: hasHungLoads ? 100 : Infinity,
  firstMisses: 1,
  missesAfterChange: 1,
  longestLead: Infinity,
  // After an early answer, later callers wait for the stored value only until its load passes for hung.
  longestDelay: hasHungLoads ? 3_600_000 : 1
})

/** The limits of admission. Where misses are skipped, two wasted loads close an account, whatever their time. */
export const accountLimits = ({ hasSkips }: Pick<Program, "hasSkips">) => ({
  waste: hasSkips ? 1 / 4 : 1e9,
  overhead: Infinity
})

export const keyLimits = { trialInterval: 4, loadsAfterHit: 1 }

/** The timeout of a patient caller, in milliseconds. It is there only to end a wait that nothing else would. */
export const longestWait = 30_000

export interface ProcessPlan {
  readonly isShared: boolean
  /** Whether the layer has the option `driver`, in place of an SQL client. */
  readonly hasDriver: boolean
  /** By how many milliseconds its confirmations come late. Plain loopback hides some faults. */
  readonly delay: number
  /** It starts after so many reads of the others. */
  readonly startsAt: number
  /** A sleepy process falls behind the pruning, a flaky one loses its connections, and a small one evicts. */
  readonly kind: "plain" | "sleepy" | "flaky" | "small"
}

export interface Program {
  readonly seed: number
  readonly server: { readonly kind: "nodes" }
  readonly processes: ReadonlyArray<ProcessPlan>
  readonly losesNotes: boolean
  readonly hasDdl: boolean
  /** Whether some plain transactions have no mark, so that any caller may be inside them. */
  readonly hasUnmarked: boolean
  /**
   * Whether some loads hang for ever. Otherwise none passes for hung, so that each further load needs another reason, and
   * callers get their values before the plans are there.
   */
  readonly hasHungLoads: boolean
  /** Whether queries soon skip the cache for their misses. */
  readonly hasSkips: boolean
}

export const generate = (seed: number): Program => {
  const { chance, int, pick } = Random.make(seed, "pgcache")
  const isShared = seed % 2 === 0
  const processes = Array.from(
    { length: int(3, 4) },
    (_, at): ProcessPlan => ({
      isShared: isShared && (at < 2 || chance(0.8)),
      hasDriver: chance(0.5),
      delay: at === 0 ? 5 : pick([0, 0, 2, 10]),
      startsAt: at < 2 ? 0 : pick([0, 300, 900]),
      kind: at === 0 ? "plain" : at === 1 ? pick(["plain", "flaky"]) : pick(["sleepy", "sleepy", "flaky", "small"])
    })
  )
  const [losesNotes, hasDdl, hasHungLoads] = [seed % 3 === 0, seed % 3 === 1, seed % 4 >= 2]
  const [hasUnmarked, hasSkips] = [seed % 7 === 6, seed % 9 >= 6]
  return { seed, server: { kind: "nodes" }, processes, losesNotes, hasDdl, hasUnmarked, hasHungLoads, hasSkips }
}
