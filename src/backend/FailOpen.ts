/** Failing open: an outage of the cache counts as a miss. */

import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import type { NoMoreServers } from "../model/GhostDBError.js"
import {
  type CompleteCommands,
  type CompleteService,
  complete,
  type FlushResult,
  type GhostDBService
} from "../model/GhostDBService.js"
import type { Metrics, SnitchMetrics, WatchdogMetrics } from "../model/Metrics.js"
import type { Door } from "./Door.js"
import * as Intent from "./Intent.js"
import * as ManyKeys from "./ManyKeys.js"
import * as Outage from "./Outage.js"
import * as PerClient from "./PerClient.js"
import * as Policy from "./Policy.js"

const isFailed = <A>(result: ManyKeys.KeyResult<A>): result is Either.Left<NoMoreServers, A> =>
  Either.isLeft(result) && Outage.isOutage(result.left)

/** The commands without a key that can fail. */
type OnNodes = Omit<CompleteService, keyof CompleteCommands | "ping" | "leader" | "topology">

/**
 * The same client, but its commands never fail with `NoMoreServers`. Instead, `get` and `nodeSize` return none, `put`
 * and `add` `NOT_STORED`, `delete` `NOT_FOUND`, `flush` `ERR_FLUSH`, and the metrics are empty. Each outage is counted
 * in `ghostdb.client.outages`; at most one a minute is logged.
 */
export const wrap = (db: GhostDBService, many: ManyKeys.ManyKeys, door: Door): GhostDBService => {
  /** Counts an outage, and gives the answer for it, unless the policy that runs the command handles outages itself. */
  const unlessStrict = <A, E>(error: NoMoreServers, count: number, strictly: Effect.Effect<A, E>, answer: () => A) =>
    Effect.flatMap(Intent.current, ({ strict }) =>
      strict === true ? strictly : Effect.map(Outage.record(door, error, count), answer)
    )
  const otherwise =
    <B>(answer: B) =>
    <E>(self: Effect.Effect<B, E | NoMoreServers>) =>
      Effect.catchIf(self, Outage.isOutage, (error) => unlessStrict(error, 1, Effect.fail(error), () => answer))
  const data = Policy.apply(() => ({ db: complete(db), many }), "all", {
    one: (inOutage, _, run) => otherwise(inOutage)(run()),
    many: (inOutage, _, run) =>
      Effect.flatMap(run(), (results) => {
        const failed = results.filter(isFailed)
        const [first] = failed
        return first === undefined
          ? Effect.succeed(results)
          : unlessStrict(first.left, failed.length, Effect.succeed(results), () =>
              results.map((result) => (isFailed(result) ? Either.right(inOutage) : result))
            )
      })
  })
  const onNodes: OnNodes = {
    flush: otherwise<FlushResult>("ERR_FLUSH")(db.flush),
    nodeSize: (node) => otherwise<Option.Option<number>>(Option.none())(db.nodeSize(node)),
    getSnitchMetrics: otherwise<Metrics<SnitchMetrics>>({ metrics: [] })(db.getSnitchMetrics),
    getWatchdogMetrics: otherwise<Metrics<WatchdogMetrics>>({ metrics: [] })(db.getWatchdogMetrics)
  }
  return Policy.decorate(db, { ...door, failsOpen: true }, data, onNodes)
}

/** One wrapper for each service of a client: callers share work by service. */
const wrappers = /* @__PURE__ */ new WeakMap<GhostDBService, GhostDBService>()

/** {@link wrap} for any service. */
export const of = (db: GhostDBService): GhostDBService => {
  const open = wrappers.get(db) ?? wrap(db, ManyKeys.of(db), PerClient.of(db))
  wrappers.set(db, open)
  return open
}
