/** The servers as the client sees them, for `GhostDB.topology` and the log. */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { DeadNode, LiveNode, Topology } from "../../core/model/Topology.ts"
import * as Latest from "../../core/runtime/Latest.ts"
import type { Server } from "./Server.ts"

export interface Changes {
  /** The current state, then its changes, until the scope closes. */
  readonly changes: Stream.Stream<Topology>
  readonly changed: (masters: ReadonlyArray<Server>) => void
}

const emptyTopology: Topology = { live: [], dead: [], placement: "ring", leader: Option.none() }

const names = (nodes: ReadonlyArray<{ readonly node: string }>) => nodes.map(({ node }) => node).join()

/** Gives `before` if the live and the dead servers are the same. */
const topologyOf = (before: Topology, masters: ReadonlyArray<Server>, now: DateTime.Utc): Topology => {
  const live: Array<LiveNode> = []
  const dead: Array<DeadNode> = []
  for (const { name: node, outage: fault } of masters) {
    if (fault === undefined) {
      live.push(before.live.find((known) => known.node === node) ?? { node, dialect: Option.none(), since: now })
    } else {
      const since = before.dead.find((known) => known.node === node)?.since ?? now
      dead.push({ node, failure: { node, ...fault }, since })
    }
  }
  const isSame = names(live) === names(before.live) && names(dead) === names(before.dead)
  return isSame ? before : { ...emptyTopology, live, dead }
}

const log = (before: Topology, after: Topology): Effect.Effect<void> =>
  Effect.forEach(
    [
      ...after.dead
        .filter(({ node }) => !before.dead.some((known) => known.node === node))
        .map(({ failure }) => Effect.logWarning("GhostDB: Redis does not answer").pipe(Effect.annotateLogs(failure))),
      ...after.live
        .filter(({ node }) => before.dead.some((known) => known.node === node))
        .map(({ node }) => Effect.logInfo("GhostDB: Redis answers again").pipe(Effect.annotateLogs({ node })))
    ],
    (line) => line,
    { discard: true }
  )

export const make = Effect.fnUntraced(function* (): Effect.fn.Return<Changes, never, Scope.Scope> {
  const servers = yield* Latest.make(emptyTopology, { onUpdate: log })
  const runFork = Effect.runForkWith(yield* Effect.context())
  return {
    changes: servers.changes,
    changed: (masters) =>
      void runFork(servers.update((before, now) => topologyOf(before, masters, DateTime.makeUnsafe(now))))
  }
})
