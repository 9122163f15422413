/** The commands that take no key, such as `flush` and `ping`, for a client of nodes. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type { Admin } from "../../core/backend/Backend.ts"
import { IdempotentWrite } from "../../core/backend/IdempotentWrite.ts"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { FlushResult } from "../../core/model/GhostDBService.ts"
import type { Metrics } from "../../core/model/Metrics.ts"
import * as Telemetry from "../../core/telemetry/Telemetry.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import * as Routing from "../cluster/Routing.ts"
import { entriesOf } from "../protocol/Protocol.ts"
import { type Environment, handshake, noMoreServers, now, type ToRequest } from "./Command.ts"
import { runOn, runUnkeyed } from "./Execute.ts"
import { IdempotentRequest } from "./IdempotentRequest.ts"

/**
 * Runs a command on all live nodes at once. Returns their answers in the order of the nodes file. With `wantsLeader`,
 * the leader answers once for all raft members. `requestTo` gets the node, or undefined for the leader.
 */
const broadcast = <A>(
  env: Environment,
  operation: Telemetry.Operation,
  requestTo: (node: string | undefined) => ToRequest<A>,
  wantsLeader: boolean
) => {
  const recorder = Telemetry.recorder(operation, env.registry)
  const live = Effect.map(env.cluster.state.get, ClusterState.liveNodes)
  return Effect.gen(function* () {
    const startedAt = now(env)
    const deadline = startedAt + env.settings.deadline
    const onLeader = yield* Effect.cached(
      runUnkeyed(env, { recorder, toRequest: requestTo(undefined), startedAt, deadline, route: Routing.routeToLeader })
    )
    const runOnNode = (node: string) =>
      Effect.flatMap(wantsLeader ? Effect.option(handshake(env, node, deadline)) : Effect.succeedNone, (protocol) =>
        Option.exists(protocol, ({ dialect }) => dialect === "raft")
          ? onLeader
          : runOn(env, recorder, node, requestTo(node), wantsLeader, startedAt)
      )
    let nodes = yield* live
    if (nodes.length === 0) nodes = yield* Effect.andThen(env.cluster.probeDead(deadline), live)
    const runOnAll = (nodes: ReadonlyArray<ClusterState.NodeState>) =>
      Effect.forEach(nodes, ({ node }) => Effect.map(Effect.result(runOnNode(node)), (answer) => ({ node, answer })), {
        concurrency: "unbounded"
      })
    const answers = yield* runOnAll(nodes)
    if (operation === "flush") {
      // Nodes that were revived during the flush are flushed too, since nothing would tell them of it later.
      const asked = new Set(nodes.map(({ node }) => node))
      answers.push(...(yield* runOnAll((yield* live).filter(({ node }) => !asked.has(node)))))
    }
    const answered = answers.flatMap(({ answer, node }) =>
      Result.isSuccess(answer) ? [{ node, data: answer.success }] : []
    )
    if (answered.length > 0) return { answered, complete: answered.length === answers.length }
    const failures = answers.flatMap(({ answer }) => (Result.isFailure(answer) ? answer.failure.failures : []))
    const dead = ClusterState.deaths(env.cluster.state.current)
    return yield* noMoreServers(failures.length > 0 ? [...new Set(failures)] : dead)
  })
}

const metrics = <Row>(
  env: Environment,
  operation: "getSnitchMetrics" | "getWatchdogMetrics",
  toRequest: ToRequest<ReadonlyArray<Row>>
): Effect.Effect<Metrics<Row>, NoMoreServers> =>
  Effect.map(
    broadcast(env, operation, () => toRequest, false),
    ({ answered }) => ({ metrics: answered })
  )

/**
 * Whether a flush has missed a node. That node drops its entries once it learns of the flush on its return, but until
 * then others may read them, and GhostDB's Go servers never learn of it. Raft members get the flush from their leader.
 */
const hasMissedNode = ({ cluster }: Environment, answered: ReadonlyArray<{ readonly node: string }>) => {
  const { counts, nodes } = cluster.state.current
  if (ClusterState.placement(counts) === "replicated") return false
  const flushed = new Set(answered.map(({ node }) => node))
  return nodes.states.some(({ dialect, node }) => dialect !== "raft" && !flushed.has(node))
}

const flush = (env: Environment): Admin["flush"] =>
  Effect.suspend(() => {
    const writes: Array<IdempotentWrite> = []
    const requestTo = (node: string | undefined): ToRequest<FlushResult> => {
      const write = new IdempotentWrite(env.writeSequence, undefined)
      writes.push(write)
      const nodeOf = () => env.cluster.state.current.nodes.get(node ?? "")
      return (protocol) => new IdempotentRequest(env, write, nodeOf, protocol.flush)
    }
    const flushLive = broadcast(env, "flush", requestTo, true)
    const dead = () => ClusterState.deaths(env.cluster.state.current).map(({ node }) => node)
    const deadBefore = new Set(dead())
    return flushLive.pipe(
      // A flush request lists the dead nodes, and only those learn of the flush when they return. So a flush that has
      // found another node dead is repeated.
      Effect.tap(({ answered }) =>
        hasMissedNode(env, answered) && dead().some((node) => !deadBefore.has(node))
          ? Effect.ignore(flushLive)
          : Effect.void
      ),
      Effect.map(({ answered, complete }) => (complete && !hasMissedNode(env, answered) ? "FLUSHED" : "ERR_FLUSH")),
      Effect.ensuring(Effect.sync(() => writes.forEach((write) => void write.end())))
    )
  })

export const admin = (env: Environment): Admin => {
  const size = Telemetry.recorder("nodeSize", env.registry)
  return {
    flush: flush(env),
    ping: Effect.flatMap(env.cluster.state.get, ({ nodes }) => {
      const deadline = now(env) + env.settings.deadline
      return Effect.filter([...nodes.keys()], (node) => Effect.isSuccess(env.cluster.ping(node, deadline)), {
        concurrency: "unbounded"
      })
    }),
    nodeSize: (node) =>
      Effect.flatMap(env.cluster.state.get, ({ nodes }) =>
        nodes.has(node)
          ? Effect.map(
              runOn(env, size, node, (protocol) => protocol.nodeSize, true, now(env)),
              entriesOf
            )
          : Effect.succeedNone
      ),
    leader: Effect.suspend(() => env.cluster.findLeader(now(env) + env.settings.deadline)),
    getSnitchMetrics: metrics(env, "getSnitchMetrics", (protocol) => protocol.getSnitchMetrics),
    getWatchdogMetrics: metrics(env, "getWatchdogMetrics", (protocol) => protocol.getWatchdogMetrics),
    topology: env.cluster.topology,
    ring: env.cluster.ring
  }
}
