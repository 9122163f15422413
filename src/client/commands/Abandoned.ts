/**
 * Detects a dead node even if all callers stop waiting first, as with an `Effect.timeout` that is shorter than the
 * client's own. An interruption says nothing about a node, so without this file the node would never be found dead.
 *
 * The client lets an abandoned request run to its own time limit. If it fails, a probe (a `get` of a reserved key)
 * makes the retries that the caller would have made, until the node is **judged**: found to be dead or alive. One
 * request and one probe for each node are enough, so other abandoned requests are withdrawn.
 *
 * A read may also have a timer in a circuit breaker (`Waiting`), which makes later reads skip a node that is silent for
 * too long. If that timer ended with its caller, it would never run out, so it is kept too.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Waiting } from "../../core/backend/CircuitBreaker.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { parse } from "../../core/model/JsonCodec.ts"
import { type Reply, withheld } from "../../core/model/Wire.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Cluster } from "../cluster/Cluster.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import { answersKey, faultOfStatus } from "../protocol/Decode.ts"

/** Takes the outcome of an abandoned request, or nothing if it has ended without one. */
export type OnOutcome = (outcome?: Reply | Fault) => void

export interface Abandoned {
  /**
   * Offers a request in flight. If it is kept, call the returned function with its outcome; `withdraw` is called after
   * that, or when the client closes. If the result is undefined, the sender has to withdraw the request itself.
   */
  readonly keep: (node: string, command: string, withdraw: () => void) => OnOutcome | undefined
  /** Waits for a node's first ping in place of a caller who has left. */
  readonly takeOverHandshake: (node: string, deadline: number) => void
  /** Runs a wait for other shared work. If the caller leaves, the client waits in its place. */
  readonly waitFor: <A, E extends Fault>(node: string, shared: Effect.Effect<A, E>) => Effect.Effect<A, E>
  /** Judges the outcome of an attempt that its caller will not follow up. */
  readonly report: (node: string, outcome: Reply | Fault) => void
  /** Takes over the timer of an abandoned read, and ends it once the node answers or is judged. */
  readonly takeOverReadTimeout: (node: string, breaker: object, waiting: Waiting) => void
}

/** The abandoned request and the probe that decide whether one node is dead. */
interface NodeCheck {
  /** Withdraws the request that is kept. */
  withdraw: (() => void) | undefined
  isProbing: boolean
  /** The first abandoned read of each circuit breaker. A breaker times only its oldest read, so one is enough. */
  readonly readTimeouts: Map<object, Waiting>
}

export interface Options {
  readonly cluster: Cluster
  /** Reads from a node until it answers or is judged. With a fault, the probe counts that as its first attempt. */
  readonly probe: (node: string, fault?: Fault) => Effect.Effect<unknown>
  /**
   * Whether a write may be kept, because the transport sends it as soon as it has asked for its body, and only once.
   * Other transports may still be connecting, or may retry. There the write is withdrawn, and a probe takes its place.
   */
  readonly keepsWrites: boolean
}

/** The fault that an outcome holds against its node, going by a reply's status alone. A `withheld` one was not sent. */
const faultOf = (outcome: Reply | Fault): Fault | undefined => {
  if ("reason" in outcome) return outcome
  if (outcome.status === 200 || outcome.status === withheld.status) return undefined
  const fault = faultOfStatus(outcome.status)
  return ClusterState.blamesNode(fault) ? fault : undefined
}

export const make = Effect.fnUntraced(function* ({
  cluster,
  keepsWrites,
  probe
}: Options): Effect.fn.Return<Abandoned, never, Scope.Scope> {
  const scope = yield* Effect.scope
  const runFork = Effect.runForkWith(yield* Effect.context())
  const checks = new Map<string, NodeCheck>()
  let isClosed = false
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      isClosed = true
      for (const { withdraw } of checks.values()) withdraw?.()
    })
  )

  const fork = (work: Effect.Effect<unknown>) =>
    AsyncContext.outside(() => runFork(Effect.forkIn(Effect.interruptible(work), scope)))

  const checkOf = (node: string): NodeCheck => {
    const check = checks.get(node) ?? { withdraw: undefined, isProbing: false, readTimeouts: new Map() }
    checks.set(node, check)
    return check
  }

  const endReadTimeouts = (node: string) => {
    const timeouts = checks.get(node)?.readTimeouts
    for (const waiting of timeouts?.values() ?? []) waiting.end()
    timeouts?.clear()
  }

  const closeIfDone = (node: string, { isProbing, withdraw }: NodeCheck) => {
    if (isProbing || withdraw !== undefined) return
    endReadTimeouts(node)
    checks.delete(node)
  }

  const startProbe = (node: string, fault?: Fault) => {
    if (isClosed || checks.get(node)?.isProbing || !ClusterState.isLive(cluster.state.current, node)) return
    const check = checkOf(node)
    check.isProbing = true
    const end = Effect.sync(() => {
      check.isProbing = false
      endReadTimeouts(node)
      closeIfDone(node, check)
    })
    fork(Effect.ensuring(probe(node, fault), end))
  }

  const report: Abandoned["report"] = (node, outcome) => {
    const fault = faultOf(outcome)
    if (fault !== undefined) return startProbe(node, fault)
    if ("reason" in outcome || outcome.status !== 200) return
    endReadTimeouts(node)
    // A body that answers no command may be a redirect or a proxy's page, which the probe then gets too. A real answer
    // clears the failures that are counted against the node, if it has any.
    if (!answersKey(parse(outcome.body))) startProbe(node)
    else if (cluster.suspects.has(node)) runFork(cluster.succeeded(node))
  }

  const keepIfFirst = (node: string, withdraw: () => void): OnOutcome | undefined => {
    if (isClosed || checks.get(node)?.withdraw !== undefined) return undefined
    const check = checkOf(node)
    check.withdraw = withdraw
    return (outcome) => {
      if (check.withdraw !== withdraw) return
      if (outcome !== undefined) report(node, outcome)
      check.withdraw = undefined
      closeIfDone(node, check)
      withdraw()
    }
  }

  const takeOver = (node: string, shared: Effect.Effect<unknown, Fault>) => {
    // The wait ends with the scope, so there is nothing to withdraw.
    const onOutcome = keepIfFirst(node, () => {})
    if (onOutcome === undefined) return
    fork(Effect.ensuring(Effect.match(shared, { onFailure: onOutcome, onSuccess: () => {} }), Effect.sync(onOutcome)))
  }

  return {
    keep: (node, command, withdraw) => {
      if (keepsWrites || command === "get" || command === "ping") return keepIfFirst(node, withdraw)
      startProbe(node)
      return undefined
    },
    takeOverHandshake: (node, deadline) => takeOver(node, cluster.handshake(node, deadline)),
    waitFor: (node, shared) => Effect.onInterrupt(shared, () => Effect.sync(() => takeOver(node, shared))),
    report,
    takeOverReadTimeout: (node, breaker, waiting) => {
      const timeouts = checks.get(node)?.readTimeouts
      if (timeouts === undefined || timeouts.has(breaker)) waiting.end()
      else timeouts.set(breaker, waiting)
    }
  }
})

/** Failures within this many milliseconds may have one brief cause, which the default retries would outlast. */
const burstTime = 100

/**
 * The variant for runtimes where no work may outlive its caller, such as Cloudflare Workers. Nothing is kept or probed.
 * Later calls take the place of retries: each burst of failed attempts counts once towards `failureThreshold`.
 */
export const isolated = Effect.fnUntraced(function* (cluster: Cluster): Effect.fn.Return<Abandoned> {
  const clock = yield* Clock.Clock
  const runFork = Effect.runForkWith(yield* Effect.context())
  /** When the present burst of each node ends, by the monotonic clock. */
  const bursts = new Map<string, number>()
  return {
    keep: () => undefined,
    takeOverHandshake: () => {},
    waitFor: (_, shared) => shared,
    report: (node, outcome) => {
      const [fault, now] = [faultOf(outcome), Fibers.now(clock)]
      for (const [one, endsAt] of bursts) if (endsAt <= now) bursts.delete(one)
      if (fault === undefined || !ClusterState.blamesNode(fault) || bursts.has(node)) return
      bursts.set(node, now + burstTime)
      runFork(cluster.suspect(node, fault))
    },
    takeOverReadTimeout: (_, __, waiting) => waiting.end()
  }
})
