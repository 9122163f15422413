/** Finds the nodes of a Cluster that slots are moving to. `CLUSTER SLOTS` omits a node that has no slot yet. */
import * as Effect from "effect/Effect"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { Server } from "../servers/Server.ts"
import type { CallEnvironment } from "./Call.ts"
import { ask } from "./ServerCall.ts"

/** Matches the start of a line of `CLUSTER NODES`. Only the line of the answering node lists moving slots. */
const nodeLine = /^(?<id>\w+) (?<ip>\S*?):(?<port>\d+)@\d+(?:,(?<hostname>[^, ]*))?/gm
const movingSlot = /\[\d+->-(\w+)\]/g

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

/** The servers that the masters are moving slots to. A master that refuses `CLUSTER NODES` adds no server. */
export const targetsOf = (
  env: CallEnvironment,
  deadline: number
): Effect.Effect<ReadonlyArray<Server>, NoMoreServers> =>
  Effect.forEach(
    env.servers.isCluster ? env.servers.masters : [],
    (master) =>
      ask(env, master, deadline, [["cluster", "NODES"]]).pipe(
        Effect.map(([reply]) => targetsIn(env, master, String(reply))),
        Effect.catchIf(
          ({ failures }) => failures.every(({ reason }) => reason === "BadReply"),
          () => Effect.succeed([])
        )
      ),
    { concurrency: "unbounded" }
  ).pipe(Effect.map((targets) => [...new Set(targets.flat())]))
