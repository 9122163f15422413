/** Carries the writes of the command and its page to processes that are cut off from a node. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { Forwarding } from "../../cache/partitions/Forwarding.ts"
import * as Gossip from "../../cache/partitions/Gossip.ts"
import * as Membership from "../../cache/partitions/Membership.ts"
import * as Service from "../../core/backend/Service.ts"
import { gossipKey } from "../../core/model/FallbackFields.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"

/**
 * Runs a write, and forwards it to the fallback nodes as a program's gossip does, so that it also ends what a cut-off
 * process has put there. The command only reads the notes: its claim of a node would cost all clients their hits.
 */
export const forwarded = Effect.fnUntraced(function* <A, E, R>(db: GhostDBService, write: Effect.Effect<A, E, R>) {
  const { nodes, writeListeners } = Service.backendOf(db).context
  if (nodes === undefined) return yield* write
  const forwarding = new Forwarding(nodes, yield* Clock.Clock)
  const listener = {
    beforeWrite: () => undefined,
    beforeReplace: forwarding.add.bind(forwarding),
    beforeFlush: () => {}
  }
  writeListeners.push(listener)
  const forget = Effect.sync(() => writeListeners.splice(writeListeners.indexOf(listener), 1))
  const result = yield* Effect.ensuring(write, forget)
  const view = nodes.state.current
  if (!Gossip.isNeededIn(view)) return result
  const sendTo = Effect.fnUntraced(function* (node: string, writes: ReadonlyMap<string, number>) {
    const read = yield* nodes.get(node, gossipKey)
    yield* forwarding.send(writes, Membership.of(read._tag === "Hit" && read.value), [node])
  })
  const writes = forwarding.take()
  const live = view.nodes.states.flatMap(({ death, node }) => (death === undefined ? node : []))
  yield* Effect.forEach(live, (node) => Effect.ignore(sendTo(node, writes)), {
    concurrency: "unbounded",
    discard: true
  })
  return result
})
