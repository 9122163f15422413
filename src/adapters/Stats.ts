/** Shows the numbers of a program's stores in `ghostdb ui` and `ghostdb stores`. */

import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as StatsReports from "../cache/stats/StatsReports.ts"
import { unknownOptions } from "../core/model/GhostDBConfig.ts"
import { logWarnings } from "../core/model/misuse.ts"
import { illegal, shown } from "../core/model/shown.ts"
import { type DurationLike, durationMillis, type ShortText } from "../core/model/Ttl.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import { type GhostDB, tag } from "../GhostDB.ts"

/**
 * The options of {@link layer}.
 *
 * @category options
 * @since 0.1.0
 */
export interface StatsOptions {
  /** The longest time between two reports, up to a day. Default 10 seconds. */
  readonly interval?: DurationLike | ShortText | undefined
}

const [minute, day] = [60_000, 86_400_000]

const start = Effect.fnUntraced(function* (options: StatsOptions) {
  const { interval = "10 seconds" } = options
  yield* logWarnings(unknownOptions(options, (name) => name === "interval", 'interval: "10s"'))
  const millis = durationMillis("interval", interval)
  if (!(millis > 0 && millis <= day)) {
    const problem = `interval must be longer than 0, and a day at most, not ${shown(interval)}`
    return yield* Effect.die(illegal(problem))
  }
  const report = Effect.ignore(yield* StatsReports.writer(yield* tag, Math.max(3 * millis, minute)))
  yield* Effect.addFinalizer(() => Effect.exit(Effect.timeoutOption(report, 1000)))
  // The delay is random, so that processes which start together do not keep writing the list of reports at once.
  const next = Effect.flatMap(Random.next, (random) => Effect.delay(report, millis * (1 - random / 2)))
  yield* Fibers.forkScoped(Effect.forever(next))
})

/**
 * Publishes this process's `GhostDB.storeStats` in the cache, with a `put` and a `get` in each interval. It reports
 * once more when the layer ends, and waits at most a second for that. The reports hold no keys or values. A process is
 * shown until a minute after its last report, or three intervals if that is longer. Several of these layers on one
 * client leave one report. An outage fails nothing. An invalid interval is a defect.
 *
 * @example
 * import { Layer } from "effect"
 * import { GhostDBLive, Stats } from "effect-ghostdb"
 *
 * const Cache = Stats.layer().pipe(Layer.provideMerge(GhostDBLive("gdb.conf")))
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: StatsOptions = {}): Layer.Layer<never, never, GhostDB> =>
  Layer.effectDiscard(start(options))
