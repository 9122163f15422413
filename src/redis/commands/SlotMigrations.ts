/**
 * Asks the masters of a Cluster which slots they have, and where slots are moving. A flush needs this, since it scans
 * each master, and would miss a key that moves meanwhile. Each master is asked for its own `CLUSTER NODES`, because
 * `CLUSTER SLOTS` omits a node that has no slot yet, and other nodes hear of a finished move only later.
 */
import * as Effect from "effect/Effect"
import * as Num from "effect/Number"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { Server } from "../servers/Server.ts"
import type { CallEnvironment } from "./RedisCall.ts"
import { askWithDeadline } from "./ServerCall.ts"

/** Matches the start of a line of `CLUSTER NODES`. Only the line of the answering node lists moving slots. */
const nodeLine = /^(?<id>\w+) (?<ip>\S*?):(?<port>\d+)@\d+(?:,(?<hostname>[^, ]*))?/gm
/** Matches `[slot->-id]`, a slot that is moving to the node with that id. */
const movingSlot = /\[\d+->-(\w+)\]/g

export interface SlotView {
  /** Its own slots, as a text to compare. */
  readonly ownSlots: string
  readonly ownCount: number
  /** The number of slots that any node has. */
  readonly totalCount: number
  /** The servers that it is moving slots to. */
  readonly targets: () => ReadonlyArray<Server>
}

/**
 * The servers that `source` is moving slots to, according to its `reply`. A known master is found by the node id at the
 * end of its `id`. Any other node is reached by its address: by host name if `source` is, and otherwise by IP.
 */
const targetsIn = ({ servers }: CallEnvironment, source: Server, reply: string): ReadonlyArray<Server> => {
  const ids = new Set(Array.from(reply.matchAll(movingSlot), ([, id]) => id))
  const nodes = Array.from(reply.matchAll(nodeLine), ({ groups }) => groups ?? {})
  const usesHostnames = nodes.some(({ hostname }) => hostname === source.address?.host)
  return nodes
    .filter(({ id }) => ids.has(id))
    .map(
      ({ hostname, id, ip = "", port }) =>
        servers.masters.find((master) => master.id?.endsWith(` ${id}`)) ??
        servers.importing({ host: (usesHostnames && hostname) || ip, port: Number(port) })
    )
}

/** The slots and ranges of slots in lines of `CLUSTER NODES`, which follow eight other fields. */
const rangesIn = (lines: ReadonlyArray<string>): ReadonlyArray<string> =>
  lines.flatMap((line) => line.trim().split(" ").slice(8)).filter((field) => !field.startsWith("["))

const countOf = (ranges: ReadonlyArray<string>): number =>
  Num.sumAll(
    ranges.map((range) => {
      const [first = 0, last = first] = range.split("-").map(Number)
      return last - first + 1
    })
  )

/** Outside a Cluster, the view is empty. */
export const viewOf = (env: CallEnvironment, master: Server): Effect.Effect<SlotView, NoMoreServers> =>
  Effect.map(
    env.servers.isCluster ? askWithDeadline(env, master, [["cluster", "NODES"]]) : Effect.succeed([""]),
    ([reply]) => {
      const lines = String(reply).split("\n")
      const ownSlots = rangesIn(lines.filter((line) => line.split(" ")[2]?.includes("myself")))
      return {
        ownSlots: ownSlots.join(),
        ownCount: countOf(ownSlots),
        totalCount: countOf(rangesIn(lines)),
        targets: () => targetsIn(env, master, String(reply))
      }
    }
  )

/** Whether these masters have all slots between them, so that none has gone to a node unknown to the client. */
export const haveAllSlots = (views: ReadonlyArray<SlotView>): boolean => {
  const count = Num.sumAll(views.map(({ ownCount }) => ownCount))
  return views.every(({ totalCount }) => totalCount <= count)
}
