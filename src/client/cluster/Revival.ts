/**
 * Takes dead nodes back into use. They are pinged on a schedule, and by commands that find no live node.
 *
 * A key's **owner** is its node on the ring. While the owner is dead, a **fallback node** serves the key, and lists it
 * if it is written. Those lists are the **hints**, which the client passes to the owner before that serves again: the
 * hinted handoff. A node that lacks a step of the handoff answers a command with a **redirect**, which names the step.
 * The client carries the step out, and sends the command again.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { identity } from "effect/Function"
import type * as Scope from "effect/Scope"
import type { Dialect } from "../../core/model/Dialect.ts"
import type { Redirect } from "../../core/model/FallbackFields.ts"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as SharedWork from "../../core/runtime/SharedWork.ts"
import * as Dialects from "../protocol/Dialects.ts"
import type { Connections } from "../transport/Transport.ts"
import type { Absences } from "./AbsentOwners.ts"
import * as ClusterState from "./ClusterState.ts"
import type { Handoff } from "./HandoffClient.ts"
import { type Handshake, headroom } from "./Handshake.ts"
import { request } from "./ownRequest.ts"
import * as ReviveSchedule from "./ReviveSchedule.ts"
import type { StateRef } from "./StateRef.ts"

export interface Revival {
  /**
   * Pings all dead nodes, unless that happened within the last second; concurrent callers share one probe. Ends by
   * `deadline`, in milliseconds of the monotonic clock.
   */
  readonly probeDead: (deadline: number) => Effect.Effect<void>
  /**
   * Starts pinging the dead nodes if the `revive` schedule says that it is time. Commands run this on transports that
   * allow no work in the background (`isolatesCallers`).
   */
  readonly probeDeadIfDue: Effect.Effect<void>
  /**
   * Carries out the step of the hinted handoff that a node has asked for in a redirect. Ends by `deadline`, in
   * milliseconds of the monotonic clock. Fails if the node cannot serve because something refuses or garbles the route
   * `/handover`: asking again would not help.
   */
  readonly followRedirect: (node: string, redirect: Redirect, deadline: number) => Effect.Effect<void, Fault>
}

const minProbeInterval = 1000

const requestsPerHandoff = 8

/**
 * The fraction of `attemptTimeout` for which a read waits while missing hints are fetched for its node. Such a node is
 * in quarantine: it hides its older entries until it has the hints.
 */
const catchUpShare = 0.1

const withProxyAdvice = (fault: Fault): Fault => ({
  ...fault,
  detail: `the node serves only after the command /handover, which a proxy must pass: ${fault.detail}`
})

/** Revives dead nodes on the `revive` schedule until the scope closes. */
export const make = Effect.fnUntraced(function* (
  ref: StateRef,
  { ping }: Handshake,
  { recordNewTerm }: Absences,
  { catchUp, deliverHints, tryReturn }: Handoff,
  connections: Connections,
  settings: Settings
): Effect.fn.Return<Revival, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  // `headroom` is a factor slightly above 1, so that the transport's own timeout comes first.
  const deadline = () => Fibers.now(clock) + settings.attemptTimeout * headroom

  // Empties a node. The outcome in the reply is ignored: a server that has miscounted its entries reports an error, but
  // is empty all the same.
  const flush = (node: string, dialect: Dialect) =>
    request(connections, node, Dialects.protocols[dialect].flush, deadline())

  const revive = (node: string, handOff: Effect.Effect<void, Fault>) =>
    ping(node, deadline()).pipe(
      Effect.tap((dialect) => (dialect === "raft" ? Effect.void : handOff)),
      // A raft member gets its entries from the leader, and cannot flush by itself.
      Effect.tap((dialect) =>
        settings.onRevival === "flush" && dialect !== "raft" ? flush(node, dialect) : Effect.void
      ),
      // A node that refuses the ping is alive, so it is revived, and commands then report why it refuses them. But with
      // `onRevival: "flush"` it stays dead, since it has not been flushed and may return old values.
      Effect.catchIf(
        (fault) => settings.onRevival === "keep" && ClusterState.classify(fault) === "refusal",
        () => Effect.succeed(ref.current.nodes.get(node)?.dialect)
      ),
      Effect.tapError((fault) =>
        settings.failover === "whenDown" ? ref.update((self) => ClusterState.stillDead(self, node, fault)) : Effect.void
      ),
      Effect.flatMap((dialect) =>
        ref.update((self, now) => ClusterState.revived(self, node, dialect, settings.failureThreshold, now))
      ),
      Effect.asVoid
    )

  /**
   * Wraps `work` so that concurrent callers with the same key share one run, and wait for its end. A run may take as
   * long as `requests` consecutive requests.
   */
  const shared = <E>(requests: number, work: (key: string) => Effect.Effect<void, E>) =>
    SharedWork.make<void, E>({
      work,
      timeout: settings.attemptTimeout * headroom * requests,
      isolated: connections.isolatesCallers === true,
      late: Exit.void
    })

  // A node that this client counts as live may have restarted or paused, and then needs only its hints, without the
  // rest of `revive`.
  const revivals = yield* shared(requestsPerHandoff, (node) =>
    Effect.suspend(() =>
      ClusterState.isLive(ref.current, node)
        ? Effect.catch(tryReturn(node, identity), (fault) =>
            fault.reason === "BadReply" ? Effect.fail(withProxyAdvice(fault)) : Effect.void
          )
        : Effect.ignore(tryReturn(node, (handOff) => revive(node, handOff)))
    )
  )

  const catchUps = yield* shared(requestsPerHandoff, catchUp)

  const deliveries = yield* shared(requestsPerHandoff, (nodeAndOwner) => {
    const [node = "", owner = ""] = nodeAndOwner.split(" ")
    return deliverHints(node, owner)
  })

  const probe = Effect.flatMap(ref.get, (state) =>
    Effect.forEach(ClusterState.deaths(state), ({ node }) => Effect.ignore(revivals.run(node, Infinity)), {
      concurrency: "unbounded",
      discard: true
    })
  )

  let probeAgainAt = -Infinity
  // Callers wait for a probe as long as for two requests, a ping and a flush. A longer handoff goes on without them.
  const probes = yield* shared(2, () =>
    Effect.map(probe, () => {
      probeAgainAt = Fibers.now(clock) + minProbeInterval
    })
  )

  const schedule = ReviveSchedule.make(ref, settings.revive, clock, probe)
  if (connections.isolatesCallers !== true) yield* Fibers.forkScoped(schedule.inBackground)

  return {
    followRedirect: (node, redirect, deadline) =>
      Effect.suspend((): Effect.Effect<void, Fault> => {
        switch (redirect._tag) {
          // The node has been away, and does not serve until it has its hints.
          case "Returning":
            return revivals.run(node, deadline)
          // The node still lacks the hints of some peers, which this client may be able to reach.
          case "Quarantined": {
            const wait = Math.min(settings.attemptTimeout * catchUpShare, (deadline - Fibers.now(clock)) / 2)
            return catchUps.run(node, Fibers.now(clock) + wait)
          }
          // A fallback node says that an owner has returned.
          case "NewTerm":
            return recordNewTerm(node, redirect) ? Effect.ignore(revivals.run(redirect.owner, deadline)) : Effect.void
          // The node has refused a write for coming too late. The write handles that itself, and no handoff is needed.
          case "Late":
            return Effect.void
          // A fallback node has hints that nobody has passed on to their owner.
          case "HasHints": {
            const { owner } = redirect
            // The redirected command does not depend on that owner, so the deadline `-Infinity` starts the delivery of
            // the hints without waiting for it.
            return ClusterState.isLive(ref.current, owner) ? deliveries.run(`${node} ${owner}`, -Infinity) : Effect.void
          }
        }
      }),
    probeDeadIfDue: schedule.ifDue,
    probeDead: (deadline) =>
      Effect.suspend(() => (Fibers.now(clock) < probeAgainAt ? Effect.void : probes.run("dead nodes", deadline)))
  }
})
