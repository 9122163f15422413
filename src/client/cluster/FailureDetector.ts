/**
 * Decides what a failed command means for its node. A node that cannot be reached is dead at once. After a reset, a
 * timeout or a bad reply, the node is pinged, and is dead if the ping fails too. If it answers, it is **suspect**: it
 * is dead only after `failureThreshold` failed commands in a row.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Dialect } from "../../core/model/Dialect.ts"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Connections } from "../transport/Transport.ts"
import * as ClusterState from "./ClusterState.ts"
import { type Handshake, isTimeout, type PingFault, pingTimeout, repliesOf } from "./Handshake.ts"
import type { StateRef } from "./StateRef.ts"

/**
 * The consequence of a failed attempt.
 *
 * - `dead`: the node is out of the ring; the key's next live owner is tried.
 * - `suspect`: the node stays; the command fails.
 * - `local`: not the node's fault, or the node refuses this request: nothing is counted against it; the command fails.
 * - `retry`: the node's dialect (its version of the protocol) has changed; the same node is tried again.
 * - `redirect`: the node does not lead its raft cluster; a leader search follows.
 */
export type FailureVerdict = "dead" | "suspect" | "local" | "retry" | "redirect"

export interface FailureDetector extends Pick<Verdicts, "suspect"> {
  /**
   * The nodes on which a command has failed or timed out, and no command has succeeded since. The next success on such
   * a node must be reported with `succeeded`.
   */
  readonly suspects: ReadonlySet<string>
  /** Whether an attempt on the node timed out, and nothing has arrived from it since, not even a ping's answer. */
  readonly isSilent: (node: string) => boolean
  readonly succeeded: (node: string) => Effect.Effect<void>
  /** A test request succeeded, so the node is not silent. Its failures still count, since commands may still fail. */
  readonly probed: (node: string) => Effect.Effect<void>
  /**
   * An attempt on the node timed out. A ping is sent in parallel to the command's next attempt. If that also times out,
   * and no late reply arrives meanwhile, the node is dead, and all attempts in flight on it end. Does not wait for the
   * ping.
   */
  readonly attemptTimedOut: (node: string) => Effect.Effect<void>
  /**
   * A command failed on the node, including all retries. `dialectUsed` is the dialect of the last attempt, if it was
   * known. If this waits for a ping, the ping ends by `deadline`, in milliseconds of the monotonic clock.
   */
  readonly failed: (
    node: string,
    fault: Fault,
    dialectUsed: Dialect | undefined,
    deadline: number
  ) => Effect.Effect<FailureVerdict>
  /**
   * Like `failed`, for a command that goes on retrying unless the node is dead. Its failure counts only if it is the
   * one that reaches `failureThreshold`.
   */
  readonly failedSoFar: FailureDetector["failed"]
  /** Like `failed`, but sends no ping, as when the command's deadline has passed between attempts on the node. */
  readonly failedWithoutPing: (node: string, fault: Fault) => Effect.Effect<void>
}

export const make = Effect.fnUntraced(function* (
  ref: StateRef,
  handshake: Handshake,
  connections: Connections,
  settings: Settings
): Effect.fn.Return<FailureDetector, never, Scope.Scope> {
  const verdicts = makeVerdicts(ref, connections, settings)
  const suspects = new Set<string>()
  ref.onChange(({ nodes }, { nodes: before }) => {
    for (const { consecutiveFailures, node } of nodes.changedSince(before))
      if (consecutiveFailures > 0) suspects.add(node)
    for (const node of nodes.removedSince(before)) suspects.delete(node)
  })
  const checks = yield* makeSilenceChecks(ref, handshake, connections, settings, verdicts, suspects)
  const { markDead, suspect } = verdicts
  const suspectIfAtThreshold: Verdicts["suspect"] = (node, fault) =>
    Effect.suspend(() => {
      const before = ref.current.nodes.get(node)?.consecutiveFailures ?? 0
      return before + 1 >= settings.failureThreshold ? suspect(node, fault) : Effect.succeed("suspect" as const)
    })
  return {
    isSilent: checks.isSilent,
    suspects,
    suspect,
    succeeded: (node) =>
      Effect.suspend(() => {
        suspects.delete(node)
        checks.answered(node)
        return ref.update((self) => ClusterState.succeeded(self, node))
      }),
    probed: (node) => Effect.sync(() => checks.answered(node)),
    attemptTimedOut: checks.start,
    failed: makeFailed(ref, handshake, verdicts),
    failedSoFar: makeFailed(ref, handshake, { markDead, suspect: suspectIfAtThreshold }),
    failedWithoutPing: (node, fault) =>
      Effect.suspend(() => {
        const faultClass = ClusterState.classify(fault)
        if (faultClass === "down") return Effect.asVoid(markDead(node, fault))
        return faultClass === "suspect" ? Effect.asVoid(suspect(node, fault)) : Effect.void
      })
  }
})

interface Verdicts {
  readonly markDead: (node: string, fault: Fault) => Effect.Effect<"dead">
  /** Counts one more failure in a row. At `failureThreshold` failures, the node is dead. */
  readonly suspect: (node: string, fault: Fault) => Effect.Effect<"dead" | "suspect">
}

/** When a node becomes dead, all attempts in flight on it are ended. */
const makeVerdicts = (ref: StateRef, { interrupt }: Connections, { failureThreshold }: Settings): Verdicts => {
  const applyFailure = (node: string, transition: Parameters<StateRef["update"]>[0]) =>
    Effect.flatMap(ref.update(transition), ({ after, before }) => {
      const live = ClusterState.isLive(after, node)
      return !live && ClusterState.isLive(before, node) ? Effect.as(interrupt(node), live) : Effect.succeed(live)
    }).pipe(Effect.uninterruptible)
  return {
    markDead: (node, fault) =>
      Effect.as(
        applyFailure(node, (self, now) => ClusterState.died(self, node, fault, now)),
        "dead"
      ),
    suspect: (node, fault) =>
      Effect.map(
        applyFailure(node, (self, now) => ClusterState.suspected(self, node, fault, failureThreshold, now)),
        (live) => (live ? "suspect" : "dead")
      )
  }
}

/**
 * The HTTP statuses with which a server refuses a request in the wrong dialect. A v1 server answers 400 if the fields
 * that it expects are missing, and 404 to a command that only other dialects have.
 */
const refusalsOfDialect: ReadonlySet<number | undefined> = new Set([400, 404])

const makeFailed = (ref: StateRef, { ping }: Handshake, { markDead, suspect }: Verdicts): FailureDetector["failed"] => {
  /** If the node's dialect differs from `dialectUsed`, that explains the failure, and the verdict is `retry`. */
  const pingAndCompareDialect = (
    node: string,
    dialectUsed: Dialect | undefined,
    deadline: number,
    verdicts: {
      readonly onFailure: (fault: PingFault) => Effect.Effect<FailureVerdict>
      readonly onSame: Effect.Effect<FailureVerdict>
    }
  ) =>
    Effect.matchEffect(ping(node, deadline), {
      onFailure: verdicts.onFailure,
      onSuccess: (dialect) =>
        dialectUsed === dialect
          ? verdicts.onSame
          : Effect.as(
              ref.update((self) => ClusterState.dialectKnown(self, node, dialect)),
              "retry" as const
            )
    })

  const judgeSuspect = (node: string, fault: Fault, dialectUsed: Dialect | undefined, deadline: number) =>
    pingAndCompareDialect(node, dialectUsed, deadline, {
      onFailure: (reason) => {
        // A node that refuses the ping is alive. If there was not enough time to send the ping or to answer it, its
        // failure proves nothing.
        const faultClass = ClusterState.classify(reason)
        const isNoProof = faultClass === "refusal" || faultClass === "local" || (isTimeout(reason) && !reason.isSilence)
        return isNoProof ? suspect(node, fault) : markDead(node, fault)
      },
      onSame: suspect(node, fault)
    })

  return (node, fault, dialectUsed, deadline) =>
    Effect.suspend(() => {
      const faultClass = ClusterState.classify(fault)
      if (!ClusterState.isLive(ref.current, node)) return Effect.succeed("dead" as const)
      switch (faultClass) {
        case "down":
          return markDead(node, fault)
        case "redirect":
          return Effect.as(
            ref.update((self) => ClusterState.leaderLost(self, node)),
            "redirect" as const
          )
        case "refusal":
          return dialectUsed !== undefined && refusalsOfDialect.has(fault.status)
            ? pingAndCompareDialect(node, dialectUsed, deadline, { onFailure: () => local, onSame: local })
            : local
        case "local":
          return local
        case "suspect":
          return judgeSuspect(node, fault, dialectUsed, deadline)
      }
    })
}

const local: Effect.Effect<FailureVerdict> = Effect.succeed("local")

/** A node that is being pinged because an attempt on it timed out. */
interface SilenceCheck {
  readonly startedAt: number
  /** The number of the node's replies when the check began. */
  readonly replies: number
  /** Whether a command has succeeded on the node meanwhile. */
  answered: boolean
}

interface SilenceChecks extends Pick<FailureDetector, "isSilent"> {
  readonly answered: (node: string) => void
  readonly start: (node: string) => Effect.Effect<void>
}

/** At most one check runs for each node at a time, in a fiber of the scope. */
const makeSilenceChecks = Effect.fnUntraced(function* (
  ref: StateRef,
  { ping }: Handshake,
  connections: Connections,
  settings: Settings,
  { markDead }: Verdicts,
  suspects: Set<string>
): Effect.fn.Return<SilenceChecks, never, Scope.Scope> {
  const scope = yield* Effect.scope
  const clock = yield* Clock.Clock
  const replies = repliesOf(connections)
  const checks = new Map<string, SilenceCheck>()

  /**
   * The node's running check. On Cloudflare Workers (`isolatesCallers`), a check may be dropped with the request that
   * started it, and is then never removed from `checks`. So there it counts only until its time limit.
   */
  const runningCheck = (node: string): SilenceCheck | undefined => {
    const check = checks.get(node)
    if (check === undefined || connections.isolatesCallers !== true) return check
    return Fibers.now(clock) < check.startedAt + pingTimeout(settings) ? check : undefined
  }

  // A node that sends other replies but no answer to the ping is slow, not silent: ping it again.
  const run = (node: string, check: SilenceCheck) => {
    const isUndecided = () => !check.answered && ClusterState.isLive(ref.current, node)
    const ask = (): Effect.Effect<unknown> =>
      Effect.catch(ping(node, Infinity), (fault) => {
        if (!isTimeout(fault) || !isUndecided()) return Effect.void
        return fault.isSilence ? markDead(node, fault) : ask()
      })
    const forget = Effect.sync(() => {
      if (checks.get(node) === check) checks.delete(node)
    })
    return Effect.ensuring(ask(), forget)
  }

  return {
    isSilent: (node) => {
      const check = runningCheck(node)
      return check !== undefined && !check.answered && replies(node) === check.replies
    },
    answered: (node) => {
      const check = checks.get(node)
      if (check !== undefined) check.answered = true
    },
    start: (node) =>
      Effect.suspend(() => {
        if (runningCheck(node) !== undefined || !ClusterState.isLive(ref.current, node)) return Effect.void
        const check = { startedAt: Fibers.now(clock), replies: replies(node), answered: false }
        checks.set(node, check)
        suspects.add(node)
        return Fibers.forkIn(scope)(run(node, check))
      })
  }
})
