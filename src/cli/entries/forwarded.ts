/**
 * A program that cannot reach a node puts that node's keys on another one, its **fallback node**. This file carries a
 * write of the `ghostdb` command to those nodes too, so that an operator's delete also ends such copies.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { Forwarding } from "../../cache/partitions/Forwarding.ts"
import * as Gossip from "../../cache/partitions/Gossip.ts"
import * as Membership from "../../cache/partitions/Membership.ts"
import * as Service from "../../core/backend/Service.ts"
import { gossipKey } from "../../core/model/FallbackFields.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"

/**
 * Runs a write, and forwards it to the fallback nodes. The command reads the gossip record, in which programs say which
 * nodes they miss, but never writes it: if it reported a node that only the operator cannot reach, all clients would
 * lose their hits.
 */
export const withForwarding = Effect.fnUntraced(function* <A, E, R>(db: GhostDBService, write: Effect.Effect<A, E, R>) {
  const { nodes, writeListeners } = Service.backendOf(db).context
  if (nodes === undefined) return yield* write
  const forwarding = new Forwarding(nodes, yield* Clock.Clock)
  // The listener collects the keys that `write` replaces, each with the time of its write.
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
  // The gossip record on a node tells whether any program uses that node as a fallback node.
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
