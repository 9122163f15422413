/** The members of a client's service: each makes its request, and has `Execute` or `Many` run it. */

import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import type { Shared } from "../backend/Door.js"
import * as Intent from "../backend/Intent.js"
import type * as ManyKeys from "../backend/ManyKeys.js"
import * as ClusterState from "../cluster/ClusterState.js"
import * as Routing from "../cluster/Routing.js"
import { request } from "../cluster/request.js"
import * as Fence from "../model/Fence.js"
import type { NoMoreServers } from "../model/GhostDBError.js"
import type { CompleteCommands, CompleteService, StoreResult } from "../model/GhostDBService.js"
import { stringify } from "../model/JsonCodec.js"
import type { Metrics } from "../model/Metrics.js"
import { checkTtl, logWarnings } from "../model/misuse.js"
import { Ttl } from "../model/Ttl.js"
import * as Dialects from "../protocol/Dialects.js"
import { fencesOf, type OwnRequest } from "../protocol/Handover.js"
import { entriesOf } from "../protocol/Protocol.js"
import * as AsyncContext from "../runtime/AsyncContext.js"
import * as Telemetry from "../telemetry/Telemetry.js"
import { type Environment, noMoreServers, now, type ToRequest } from "./Command.js"
import { routeKey, runKeyed, runOn, runUnkeyed } from "./Execute.js"
import { type ManyCommand, runMany } from "./Many.js"

/**
 * Makes the text of a value, which happens when its request is written, perhaps by another caller. Methods of the
 * user's, such as `toJSON`, still run in the context of this call.
 */
const inCaller = (key: string) => AsyncContext.bind((value: unknown) => stringify(key, value))

/**
 * Runs a command on all live nodes at once. Returns their answers in the order of the nodes file. With `wantsLeader`,
 * the leader answers once for all raft members.
 */
const broadcast = <A>(
  env: Environment,
  operation: Telemetry.Operation,
  toRequest: ToRequest<A>,
  wantsLeader: boolean
) => {
  const recorder = Telemetry.recorder(operation, env.registry)
  const live = Effect.map(env.cluster.state.get, ClusterState.liveNodes)
  return Effect.gen(function* () {
    const startedAt = now(env)
    const deadline = startedAt + env.settings.deadline
    const onLeader = yield* Effect.cached(
      runUnkeyed(env, { recorder, toRequest, startedAt, deadline, route: Routing.routeToLeader })
    )
    const runOnNode = (node: string) =>
      Effect.flatMap(
        wantsLeader ? Effect.option(env.cluster.handshake(node, deadline)) : Effect.succeedNone,
        (protocol) =>
          Option.exists(protocol, ({ dialect }) => dialect === "raft")
            ? onLeader
            : runOn(env, recorder, node, toRequest, wantsLeader, startedAt)
      )
    let nodes = yield* live
    if (nodes.length === 0) nodes = yield* Effect.zipRight(env.cluster.probeDead(deadline), live)
    const runOnAll = (nodes: ReadonlyArray<ClusterState.NodeState>) =>
      Effect.forEach(nodes, ({ node }) => Effect.map(Effect.either(runOnNode(node)), (answer) => ({ node, answer })), {
        concurrency: "unbounded"
      })
    const answers = yield* runOnAll(nodes)
    if (operation === "flush") {
      // A node that has returned meanwhile would learn of it from nobody.
      const asked = new Set(nodes.map(({ node }) => node))
      answers.push(...(yield* runOnAll((yield* live).filter(({ node }) => !asked.has(node)))))
    }
    const answered = answers.flatMap(({ answer, node }) =>
      Either.isRight(answer) ? [{ node, data: answer.right }] : []
    )
    if (answered.length > 0) return { answered, complete: answered.length === answers.length }
    const failures = answers.flatMap(({ answer }) => (Either.isLeft(answer) ? answer.left.failures : []))
    const dead = ClusterState.deaths(env.cluster.state.current)
    return yield* noMoreServers(failures.length > 0 ? [...new Set(failures)] : dead)
  })
}

const metrics = <Row>(
  env: Environment,
  operation: "getSnitchMetrics" | "getWatchdogMetrics",
  toRequest: ToRequest<ReadonlyArray<Row>>
): Effect.Effect<Metrics<Row>, NoMoreServers> =>
  Effect.map(broadcast(env, operation, toRequest, false), ({ answered }) => ({ metrics: answered }))

/**
 * A read that follows the client's `readFrom`. Even if that is `"any"`, a read that must be fresh goes to the leader: a
 * follower may not have a lock yet.
 */
const reading = <In extends ReadonlyArray<unknown>, A, E>(
  env: Environment,
  read: (env: Environment) => (...input: In) => Effect.Effect<A, E>
): ((...input: In) => Effect.Effect<A, E>) => {
  const asConfigured = read(env)
  if (env.settings.readFrom !== "any") return asConfigured
  const fromLeader = read({ ...env, settings: { ...env.settings, readFrom: "leader" } })
  return (...input) =>
    Effect.flatMap(Intent.current, ({ fresh }) => (fresh === true ? fromLeader(...input) : asConfigured(...input)))
}

const recordersOf = ({ registry }: Environment): Record<keyof CompleteCommands, Telemetry.Recorder> => ({
  get: Telemetry.recorder("get", registry),
  put: Telemetry.recorder("put", registry),
  add: Telemetry.recorder("add", registry),
  delete: Telemetry.recorder("delete", registry)
})

/** The commands of a client on many keys. */
export const manyKeys = (env: Environment): ManyKeys.ManyKeys => {
  const recorders = recordersOf(env)
  /** One key is a single command, in metrics and spans too. */
  const run = <A>(env: Environment, command: ManyCommand<A>): Effect.Effect<Array<ManyKeys.KeyResult<A>>> => {
    const { access, keys, operation, toRequest } = command
    const [key] = keys
    if (keys.length > 1) return runMany(env, command)
    if (key === undefined) return Effect.sync(() => [])
    const single = runKeyed(env, recorders[operation], key, access, (protocol) => toRequest(protocol, 0))
    return Effect.map(Effect.either(single), (result) => [result])
  }
  const store = (entries: ReadonlyArray<ManyKeys.Entry>, command: "put" | "add") =>
    Effect.suspend(() => {
      const lifetimes = entries.map(({ ttl }) => Ttl.toSeconds(ttl))
      const warnings = entries.flatMap(({ key, value }) => env.losses.warnings(`${command}Many`, key, value))
      const text = AsyncContext.bind(({ key, value }: ManyKeys.Entry) => stringify(key, value))
      const stored = run<StoreResult>(env, {
        operation: command,
        access: "write",
        keys: entries.map(({ key }) => key),
        toRequest: (protocol, index) => {
          // Every index belongs to an entry.
          const entry = entries[index] as ManyKeys.Entry
          return protocol[command](
            entry.key,
            () => text(entry),
            lifetimes[index] ?? Ttl.forever,
            env.fences?.get(entry.key) ?? entry.fence
          )
        }
      })
      return warnings.length === 0 ? stored : Effect.zipRight(logWarnings(warnings), stored)
    })
  return {
    get: reading(
      env,
      (env): ManyKeys.ManyKeys["get"] =>
        (keys, onResult) =>
          run(env, {
            operation: "get",
            access: "read",
            keys,
            onResult,
            toRequest: (protocol, index) => protocol.get(keys[index] ?? "")
          })
    ),
    put: (entries) => store(entries, "put"),
    add: (entries) => store(entries, "add"),
    delete: (keys) =>
      run(env, {
        operation: "delete",
        access: "write",
        keys,
        toRequest: (protocol, index) => protocol.delete(keys[index] ?? "")
      })
  }
}

/** Fences for keys that are about to be loaded, by one request to each of their nodes. */
export const fences = (env: Environment): NonNullable<Shared["fences"]> => {
  const { cluster, settings } = env
  const ask = <A>(node: string, own: OwnRequest<A>) => request(env, node, own, now(env) + settings.attemptTimeout)
  const textsOn = Effect.fnUntraced(function* (
    to: ClusterState.NodeState,
    keys: ReadonlyArray<string>,
    isExact: boolean
  ) {
    if (to.fences === false) return []
    if (to.fencesByKey !== true) {
      const greeting = yield* ask(to.node, Dialects.greet)
      // With a configured dialect, the node may never have been greeted.
      yield* cluster.state.update((self) => ClusterState.greeted(self, to.node, greeting))
      if (greeting.fence !== Fence.byKey) return keys.map(() => greeting.fence)
    }
    return yield* ask(to.node, fencesOf(keys, isExact))
  })
  return (keys, isExact) =>
    Effect.suspend(() => {
      const [state, time] = [cluster.state.current, now(env)]
      const groups = new Map<ClusterState.NodeState, Array<string>>()
      for (const key of keys) {
        // The members of a raft cluster share their fences.
        const leader = routeKey(env, state, key, "write", time)
        const to = leader === "no leader" ? Routing.route(state, key, false) : leader
        if (typeof to !== "string" && groups.get(to)?.push(key) === undefined) groups.set(to, [key])
      }
      const found = new Map<string, Fence.Fence | undefined>()
      const asked = Effect.forEach(
        groups,
        ([to, keys]) =>
          Effect.ignore(
            Effect.map(textsOn(to, keys, isExact), (texts: ReadonlyArray<unknown>) => {
              for (const [at, key] of keys.entries()) {
                const text = texts[at]
                found.set(key, typeof text === "string" ? new Fence.Fence(text) : undefined)
              }
            })
          ),
        { concurrency: "unbounded", discard: true }
      )
      return Effect.map(asked, () => keys.map((key) => (found.has(key) ? found.get(key) : Fence.broken())))
    })
}

/** The commands of a client. */
export const service = (env: Environment): CompleteService => {
  const { add, delete: remove, get, put } = recordersOf(env)
  const size = Telemetry.recorder("nodeSize", env.registry)
  const store = (recorder: Telemetry.Recorder, key: string, value: unknown, ttl: Ttl, command: "put" | "add") => {
    const stored = Effect.suspend(() => {
      const lifetime = Ttl.toSeconds(ttl)
      const text = inCaller(key)
      const json = () => text(value)
      const stored = runKeyed(env, recorder, key, "write", (protocol) =>
        protocol[command](key, json, lifetime, env.fences?.get(key))
      )
      const warnings = env.losses.warnings(command, key, value)
      return warnings.length === 0 ? stored : Effect.zipRight(logWarnings(warnings), stored)
    })
    return ttl === Ttl.forever ? stored : checkTtl(command, key, ttl, stored)
  }
  return {
    get: reading(env, (env) => (key: string) => runKeyed(env, get, key, "read", (protocol) => protocol.get(key))),
    put: (key, value, ttl = Ttl.forever) => store(put, key, value, ttl, "put"),
    add: (key, value, ttl = Ttl.forever) => store(add, key, value, ttl, "add"),
    delete: (key) => runKeyed(env, remove, key, "write", (protocol) => protocol.delete(key)),
    flush: Effect.map(
      broadcast(env, "flush", (protocol) => protocol.flush, true),
      ({ complete }) => (complete ? "FLUSHED" : "ERR_FLUSH")
    ),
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
    topology: env.cluster.topology
  }
}
