/**
 * The commands by which clients ask about a node itself, or bring it up to date after an outage. `Commands.ts` has
 * those that read and write entries.
 */
import type { DataCommands } from "../core/model/GhostDBService.ts"
import type { Handler, NodeParts } from "./Commands.ts"
import { membersOf, messageOf, refusal, replyWith } from "./node/CommonRoutes.ts"
import type { RingInUse } from "./node/RingInUse.ts"
import { document, extensionMembers, located, type NodeCommand, names, problemOf } from "./node/ServerDialect.ts"
import { SharedHostNameReport } from "./node/SharedHostNameReport.ts"

/**
 * The handlers by command. This package adds `locate` for an entry's remaining lifetime, `handover` for the messages of
 * a hinted handoff, and `ring`, by which a client learns which hash ring the other clients use.
 */
export type ControlCommands = Readonly<
  Record<Exclude<NodeCommand, keyof DataCommands | "flush"> | "locate" | "handover" | "ring", Handler>
>

/** `ring` is undefined for a raft member, which holds all keys, and for an imitation of a Go server. */
export const make = (
  { entries, handoff, isImitation, membership, metrics, wire }: NodeParts,
  ring: RingInUse | undefined
): ControlCommands => {
  const sharedHostName = new SharedHostNameReport()
  return {
    // This package's clients use a ping to ask about the node's features and memory, by members that other SDKs do not
    // send.
    ping: (body, now) => {
      if (isImitation || problemOf(body) !== undefined) return wire.pong
      // `problemOf` has parsed the body into `document`, from which all calls below read the request's members.
      // `member(0, name)` is 0 if the body lacks that member.
      if (document.member(0, names.memory) !== 0) return replyWith({ Memory: entries.usage?.() })
      if (document.member(0, names.replaces) === 0) return wire.pong
      const fence = extensionMembers().fence === undefined ? undefined : membership.fences.next()
      // The reply says that a `put` replaces the old entry here, and whether several nodes share this host name.
      return wire.replacing(fence, ring?.answer(now), sharedHostName.answer(now))
    },
    ring: (body, now) => {
      const Ring = problemOf(body) === undefined ? ring?.answer(now) : undefined
      return Ring === undefined ? refusal(400, '"Ring" is not the id of a ring') : replyWith({ Ring })
    },
    locate: (body, now) => {
      const { Key } = membersOf(body)
      const entry = typeof Key === "string" && !handoff.hides(Key) ? entries.use(Key, now) : undefined
      return located(entry && entry.expiresAt - now)
    },
    handover: (body, now) => {
      const message = messageOf(body)
      return "status" in message ? message : replyWith(handoff.receive(message, now))
    },
    nodeSize: (_, now) => wire.nodeSize(entries.size(now)),
    systemMetrics: () => wire.metrics(metrics.systemRows()),
    applicationMetrics: () => wire.metrics(metrics.applicationRows()),
    getLeader: (_, now) => wire.leader(membership.leader(now))
  }
}
