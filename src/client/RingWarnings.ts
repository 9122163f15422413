/** What a client's log says when the client places keys differently from others. */
import * as Effect from "effect/Effect"
import * as NodeList from "../core/model/NodeList.ts"
import { perOwner } from "../core/model/perProcess.ts"
import * as RingId from "../core/model/RingId.ts"
import * as SharedHostName from "./cluster/SharedHostName.ts"

/**
 * The ids of the warnings that were logged most recently. They are kept per `Clock`, because a process has one clock,
 * and each test with a test clock has its own.
 */
const loggedBy = perOwner("ringWarnings", (): Array<string> => [])

const maxRemembered = 16

/** Warns once for all clients of a process, because some programs make a client for each request. */
const once = (id: string, warning: Effect.Effect<void>): Effect.Effect<void> =>
  Effect.clockWith((clock) => {
    const logged = loggedBy(clock)
    if (logged.includes(id)) return Effect.void
    if (logged.push(id) > maxRemembered) logged.shift()
    return warning
  })

export const replicasOverridden = (nodes: NodeList.NodeList, option: number | undefined): Effect.Effect<void> => {
  if (!NodeList.isOverridden(nodes, option)) return Effect.void
  const text = `GhostDB uses the option replicas: ${option}, but the nodes file has ${nodes.replicas}. Clients that go by the file have most keys on other nodes: remove the option`
  return once(`${nodes[0]} ${text}`, Effect.logWarning(text))
}

/** `own` and `others` are the ids of the two rings. */
export const ringDiffers = (node: string, own: string, others: string): Effect.Effect<void> =>
  once(
    `${own} ${others}`,
    Effect.logWarning(
      `GhostDB has another ring than other clients of its nodes: ${RingId.difference(own, others)}. They miss each other's writes and deletes: give all the same nodes file, and set replicas there`
    ).pipe(Effect.annotateLogs({ node }))
  )

export const hostNameIsShared = (node: string, mistake: string): Effect.Effect<void> =>
  once(
    `${node} ${mistake}`,
    Effect.annotateLogs(Effect.logWarning(`GhostDB: the name ${node} ${mistake}. ${SharedHostName.advice}`), { node })
  )
