/** What the tests of admission share: its usual limits, and a clock that only they move. */
import { Clock, Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Clocks from "../../../src/core/runtime/Clocks.ts"
import { limits } from "../../../src/pgcache/memory/Account.ts"
import { changing } from "../../support/withLimits.ts"
import type { Logged } from "../bare.ts"
import type { Body } from "../log/world.ts"
import { inLayer } from "../queries.ts"
import { isolated } from "../support.ts"

export interface World {
  readonly logged: Logged
  /** Lets so many milliseconds pass at once. Inside a load, it makes that slow. */
  readonly pass: (millis: number) => Effect.Effect<void>
  readonly now: () => number
}

/** A test with a database of its own, on a layer for `users`. Its loads take no time unless they say so. */
export const admitted =
  (body: (world: World) => ReturnType<Body>, options: PgCache.LayerOptions = {}) =>
  () => {
    const [real, start] = [Clocks.real(), Date.now()]
    let passed = 0
    const now = () => start + passed
    const clock = {
      ...Clocks.derive(real, now, (duration) => real.sleep(duration)),
      monotonicTimeNanosUnsafe: () => BigInt(passed * 1e6)
    }
    const pass = (millis: number) =>
      Effect.sync(() => {
        passed += millis
      })
    const test = (logged: Logged) =>
      Effect.provideService(Effect.gen(() => body({ logged, now, pass })) as Effect.Effect<void>, Clock.Clock, clock)
    return isolated(Effect.andThen(changing(limits, { waste: 8 }), inLayer(test, options)))
  }

export const range = (length: number, from = 0) => Array.from({ length }, (_, at) => from + at)

/** Runs a step for each of so many numbers, and says what the layer has counted meanwhile. */
export const counted = <A, E, R>(times: number, step: (at: number) => Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const totals = Effect.map(PgCache.stats, ({ confirmations, hits, loads, queries }) => {
      const skips = queries.map(({ notStored }) => (notStored.unprofitable ?? 0) + (notStored.unrepeated ?? 0))
      return { confirmations, hits, loads, skipped: skips.reduce((sum, one) => sum + one, 0) }
    })
    const before = yield* totals
    yield* Effect.forEach(range(times), (at) => step(at), { discard: true })
    const after = yield* totals
    const gain = (name: keyof typeof after) => after[name] - before[name]
    return { confirmations: gain("confirmations"), hits: gain("hits"), loads: gain("loads"), skipped: gain("skipped") }
  })
