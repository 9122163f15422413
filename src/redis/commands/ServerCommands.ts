/** The commands on the servers themselves, whatever their keys: all servers of a Cluster at once. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import { type Metrics, SnitchMetrics, WatchdogMetrics } from "../../core/model/Metrics.ts"
import * as CommandSpan from "../../core/telemetry/CommandSpan.ts"
import * as Telemetry from "../../core/telemetry/Telemetry.ts"
import { isForbidden } from "../connection/Faults.ts"
import type { Server } from "../servers/Server.ts"
import { flush } from "./Flush.ts"
import { scan } from "./PrefixScans.ts"
import { withoutOwnReads } from "./ReadCounts.ts"
import { type CallEnvironment, now } from "./RedisCall.ts"
import { spanAttributesOf } from "./RunOnKeys.ts"
import { ask, mastersOf, onAll } from "./ServerCall.ts"

/** Runs a command until its deadline, with a span and metrics. */
const recorded = <A>(
  env: CallEnvironment,
  operation: Telemetry.Operation,
  f: (deadline: number) => Effect.Effect<A, NoMoreServers>
): Effect.Effect<A, NoMoreServers> =>
  Effect.withFiber((fiber) => {
    const startedAt = now(env)
    const recorder = Telemetry.recorder(operation, env.registry)
    const seconds = () => (now(env) - startedAt) / 1000
    const run = f(startedAt + env.settings.deadline).pipe(
      Effect.tap(() => Effect.sync(() => recorder.succeeded(undefined, seconds()))),
      Effect.tapError(({ _tag }) => Effect.sync(() => recorder.failed(_tag, seconds())))
    )
    return env.isTraced(fiber) ? CommandSpan.one(spanAttributesOf(env), operation, {}, () => run) : run
  })

/** Counts the keys under the prefix in a server. */
const nodeSize =
  (env: CallEnvironment): GhostDBService["nodeSize"] =>
  (node) =>
    Effect.flatMap(mastersOf(env), (masters) => {
      const master = masters.find(({ name }) => name === node)
      if (master === undefined) return Effect.succeedNone
      // The marker that a running load puts on an empty key is a list, and does not count as an entry.
      return Effect.map(scan(env, master, Effect.succeed, ["TYPE", "string"]), ({ keys }) => Option.some(keys.size))
    })

/** One row of a server's own numbers, decoded from what `read` takes from its `INFO`. */
const metrics = <Row, I>(
  env: CallEnvironment,
  operation: "getSnitchMetrics" | "getWatchdogMetrics",
  row: Schema.Codec<Row, I>,
  read: (field: (name: string) => number) => Partial<I>
): Effect.Effect<Metrics<Row>, NoMoreServers> =>
  recorded(env, operation, (deadline) =>
    onAll(env, (master) =>
      Effect.map(ask(env, master, deadline, [["info"], ["info", "commandstats"]]), (replies) => {
        const fields = new Map<string, string>()
        for (const [, name = "", value = ""] of replies.join("").matchAll(/^(\w+):(?:calls=)?(\d+)/gm))
          fields.set(name, value)
        const Timestamp = `${new Date(env.clock.currentTimeMillisUnsafe()).toISOString().slice(0, 19)}Z`
        return Schema.decodeUnknownSync(row)({ Timestamp, ...read((name) => Number(fields.get(name) ?? 0)) })
      })
    )
  ).pipe(
    Effect.map((answers) => ({
      metrics: answers.flatMap(({ answer, master }) =>
        Option.isSome(answer) ? [{ node: master.name, data: [answer.value] }] : []
      )
    }))
  )

export const serverCommands = (
  env: CallEnvironment
): Pick<GhostDBService, "flush" | "ping" | "nodeSize" | "leader" | "getSnitchMetrics" | "getWatchdogMetrics"> => ({
  flush: recorded(env, "flush", () => flush(env)),
  ping: Effect.suspend(() => {
    const deadline = now(env) + env.settings.attemptTimeout
    const answers = (master: Server) =>
      Effect.match(ask(env, master, deadline, [["ping"]]), {
        onSuccess: () => true,
        // A user may lack the ACL permission for `PING`, and the refusal shows that the server answers.
        onFailure: ({ failures }) => failures.some(({ detail }) => isForbidden(detail))
      })
    const answering = Effect.flatMap(mastersOf(env), Effect.filter(answers, { concurrency: "unbounded" }))
    return Effect.map(answering, (masters) => masters.map(({ name }) => name))
  }).pipe(Effect.catch(() => Effect.succeed([]))),
  nodeSize: nodeSize(env),
  leader: Effect.succeedNone,
  getSnitchMetrics: metrics(env, "getSnitchMetrics", SnitchMetrics, (field) => ({
    Alloc: field("used_memory"),
    HeapAlloc: field("used_memory"),
    HeapInuse: field("used_memory"),
    Sys: field("used_memory_rss")
  })),
  getWatchdogMetrics: metrics(env, "getWatchdogMetrics", WatchdogMetrics, (field) => {
    const calls = (command: string) => field(`cmdstat_${command}`)
    const { gets, misses } = withoutOwnReads(field("keyspace_hits"), field("keyspace_misses"), calls)
    return {
      TotalRequests: field("total_commands_processed"),
      GetRequests: gets,
      // Each script that asks for the time also sets a key of its own, such as the one by which it recognizes a retry.
      PutRequests: Math.max(calls("set") - calls("time"), 0),
      DeleteRequests: field("cmdstat_unlink"),
      CacheMiss: misses
    }
  })
})
