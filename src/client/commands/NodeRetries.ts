/**
 * When a command tries the same node again. It follows the `retry` schedule, but keeps a last part of its deadline for
 * the next node, because ordinary schedules such as `Schedule.exponential` never end.
 */
import * as Effect from "effect/Effect"
import type { Dialect } from "../../core/model/Dialect.ts"
import type { NodeFailure } from "../../core/model/GhostDBError.ts"
import * as Backoff from "../../core/runtime/Backoff.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import * as Routing from "../cluster/Routing.ts"
import { type Command, type Environment, now } from "./Command.ts"

/** The retries of one command on one node, from its first failure. Times are milliseconds of the monotonic clock. */
export class Retries {
  private readonly env: Environment
  private readonly command: Command<unknown>
  /** When the latest attempt began. */
  private attemptedAt: number
  readonly #backoff: Backoff.Backoff<NodeFailure>
  readonly #firstFailedAt: number
  /** The reason of a failure that was reported to the cluster already. Once is enough, since it may take a ping. */
  #reportedReason: NodeFailure["reason"] | undefined

  constructor(env: Environment, command: Command<unknown>, attemptedAt: number) {
    this.env = env
    this.command = command
    this.attemptedAt = attemptedAt
    this.#backoff = Backoff.make(env.settings.retry, env.clock)
    this.#firstFailedAt = now(env)
  }

  /** Waits for the next attempt, but not beyond the deadline. It gives false if there shall be none. */
  next(failure: NodeFailure, dialectUsed: Dialect | undefined): Effect.Effect<boolean> {
    const { command, env } = this
    const { node, reason } = failure
    return Effect.flatMap(this.#backoff.nextAt(failure), (time) => {
      if (time === undefined) return Effect.succeed(false)
      const isInTime = Math.max(time, now(env)) <= this.#latestStart(failure)
      if (isInTime || this.#reportedReason === reason || !this.#hasNextNode(failure)) return this.#waitUntil(node, time)
      // Another attempt would use up the next node's time, so the failure detector first says whether this one is dead.
      this.#reportedReason = reason
      return Effect.flatMap(env.cluster.failedSoFar(node, failure, dialectUsed, command.deadline), (verdict) =>
        verdict === "dead" ? Effect.succeed(false) : this.#waitUntil(node, verdict === "retry" ? now(env) : time)
      )
    })
  }

  /**
   * The latest start of an attempt that leaves time for the next node, if the attempt fails as slowly as the last one.
   * The next node gets `attemptTimeout`, but at most half of the spare time, so that it can leave some in turn.
   */
  #latestStart(failure: NodeFailure): number {
    const { attemptTimeout } = this.env.settings
    const took = Math.min(now(this.env) - this.attemptedAt, attemptTimeout)
    // The verdict on a suspect node takes a ping too. After a timeout, that ping runs beside the attempt.
    const needsPing = ClusterState.classify(failure) === "suspect" && failure.reason !== "AttemptTimeout"
    const last = this.command.deadline - (needsPing ? 2 : 1) * took
    return last - Math.min(attemptTimeout, (last - this.#firstFailedAt) / 2)
  }

  /** Whether the command would go to another node if this one were dead. A probe asks that for ordinary commands. */
  #hasNextNode(failure: NodeFailure): boolean {
    const { command, env } = this
    const state = ClusterState.died(env.cluster.state.current, failure.node, failure, 0)
    if (command.isProbe === true) {
      return state.counts.live > 0 && Routing.givesUpKeys(state.nodes.get(failure.node), env.settings.failover)
    }
    const next = command.route(state)
    return next !== "gone" && next !== "no node"
  }

  #waitUntil(node: string, time: number): Effect.Effect<boolean> {
    const { command, env } = this
    const millis = Math.min(time, command.deadline) - now(env)
    const waits = millis > 0 && ClusterState.isLive(env.cluster.state.current, node)
    return Effect.map(waits ? env.cluster.delay(node, millis) : Effect.void, () => {
      this.attemptedAt = now(env)
      return true
    })
  }
}
