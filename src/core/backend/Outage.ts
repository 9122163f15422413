/** Counts the commands that went on without the cache, and logs a warning at most once a minute for a node. */

import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type * as Result from "effect/Result"
import type { NoMoreServers } from "../model/GhostDBError.ts"
import * as ClientMetrics from "../telemetry/ClientMetrics.ts"
import type { KeyResult } from "./Backend.ts"
import type * as ClientContext from "./ClientContext.ts"
import * as Congestion from "./Congestion.ts"
import { warn } from "./WarningLog.ts"

export const isOutage = (error: unknown): error is NoMoreServers =>
  typeof error === "object" && error !== null && "_tag" in error && error._tag === "NoMoreServers"

export const isOutageResult = <A>(result: KeyResult<A>): result is Result.Failure<A, NoMoreServers> =>
  result._tag === "Failure" && isOutage(result.failure)

const isDown = "GhostDB does not answer: going on without the cache"
const isCongested =
  "GhostDB is congested: some reads skip the cache, since its replies come too slowly; to let them wait, raise the store's readTimeout"

/** Counts and logs that no node has served `count` commands, whose callers continue without the cache. */
export const record = (context: ClientContext.ClientContext, error: NoMoreServers, count = 1): Effect.Effect<void> =>
  Effect.andThen(
    Metric.update(ClientMetrics.outages, count),
    warn(context, Congestion.isCauseOf(error) ? isCongested : isDown, error.message, {
      subject: ["node", error.failures[0]?.node]
    })
  )
